postgres:
  url: postgres://ferroplane@db.example.com/ferroplane
  passwordSecretName: postgres
  caSecretName: store-tls
kcp:
  leaderElection: {enabled: false}
  strategy: {type: Recreate}
