apiVersion: apis.kcp.io/v1alpha2
kind: APIExport
metadata: {name: lamps}
spec:
  resources: [{group: example.dev, name: lamps, schema: v1.lamps.example.dev}]
  permissionClaims: [{resource: configmaps, verbs: [get, list]}]
---
apiVersion: tenancy.kcp.io/v1alpha1
kind: WorkspaceType
metadata: {name: guarded}
spec:
  initializer: true
  terminator: true
  extend: {with: [{name: universal, path: root}]}
