# Values for kcp's chart with an external etcd. Features that we lack are turned off.
externalHostname: kcp.example.com
externalPort: "8443"
etcd: {enabled: false}
letsEncrypt: {enabled: false}
kcp:
  replicas: 2
  strategy: {type: RollingUpdate}
  homeWorkspaces: {enabled: false}
  logicalClusterAdminFlag: false
  etcd:
    serverAddress: https://etcd.example.com:2379
    clientCertificate: {issuer: etcd, commonName: kcp}
