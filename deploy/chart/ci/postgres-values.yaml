externalHostname: kcp.example.com
postgres:
  url: postgres://ferroplane@db.example.com/ferroplane
  passwordSecretName: postgres
kcp:
  replicas: 3
  podDisruptionBudget: {enabled: true, minAvailable: 2}
  monitoring:
    serviceMonitor: {enabled: true, labels: {release: prometheus}}
service: {type: LoadBalancer, port: 443, loadBalancerClass: example.com/balancer}
