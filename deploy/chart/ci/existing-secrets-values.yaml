# Renders the same objects every time, as GitOps needs.
certificates: {existingSecret: my-tls}
credentials: {existingSecret: my-credentials}
persistence: {existingClaim: my-data}
