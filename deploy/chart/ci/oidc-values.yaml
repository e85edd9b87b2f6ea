oidc:
  enabled: true
  issuerUrl: https://login.example.com
  clientId: ferroplane-tests
  caSecretName: issuer-ca
