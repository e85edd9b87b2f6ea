externalHostname: 192.0.2.1
service: {type: NodePort, nodePort: 30443, annotations: {example.com/team: platform}}
persistence: {size: 20Gi, storageClassName: fast}
