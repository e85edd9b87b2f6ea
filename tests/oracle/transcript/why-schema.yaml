apiVersion: apis.kcp.io/v1alpha1
kind: APIResourceSchema
metadata: {name: v1.lamps.example.dev}
spec:
  group: example.dev
  names: {plural: lamps, singular: lamp, kind: Lamp, listKind: LampList}
  scope: Namespaced
  versions: [{name: v1, served: true, storage: true, schema: {type: object}}]
