authentication:
  configMapRef: {name: authentication}
  clientCASecretName: client-ca
kcp:
  tokenAuth:
    enabled: true
    config: |
      test-token,bob,1,"team-a,team-b"
  authorization:
    webhook: {secretName: webhook}
