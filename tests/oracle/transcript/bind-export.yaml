apiVersion: apis.kcp.io/v1alpha2
kind: APIExport
metadata:
  name: shop
spec:
  resources:
  - {group: kitchen.example.org, name: kettles, schema: v1.kettles.kitchen.example.org, storage: {crd: {}}}
  permissionClaims:
  - {resource: configmaps, verbs: [get, list]}
  - {resource: secrets, verbs: [get], defaultSelector: {matchLabels: {app: shop}}}
  - {group: tenancy.kcp.io, resource: workspaces, identityHash: "HASH", verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: bind-shop
rules:
- {apiGroups: [apis.kcp.io], resources: [apiexports], verbs: [bind]}
