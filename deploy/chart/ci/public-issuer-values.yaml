externalHostname: kcp.example.com
certificates:
  publiclyTrusted: true
  certManager:
    enabled: true
    issuerRef: {name: letsencrypt, kind: ClusterIssuer}
    duration: 2160h
ingress: {enabled: true, ingressClassName: nginx}
kcp:
  monitoring:
    serviceMonitor: {enabled: true}
