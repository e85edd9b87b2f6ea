externalHostname: kcp.example.com
certificates:
  certManager: {enabled: true}
  dnsNames: [api.example.com]
  ipAddresses: [192.0.2.1]
  privateKeys: {algorithm: RSA, size: 2048}
  subject: {organizations: [Example]}
gateway: {enabled: true, className: envoy}
