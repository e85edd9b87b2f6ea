externalHostname: kcp.example.com
externalPort: 8443
gateway:
  enabled: true
  parentRefs: [{name: public, namespace: gateways, sectionName: passthrough}]
