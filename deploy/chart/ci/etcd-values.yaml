kcp:
  replicas: 2
  etcd:
    serverAddress: https://etcd-0.example.com:2379,https://etcd-1.example.com:2379
    prefix: /ferroplane
    tlsSecretName: store-tls
  podDisruptionBudget: {enabled: true, minAvailable: 50%}
  strategy:
    rollingUpdate: {maxSurge: 2, maxUnavailable: 0}
