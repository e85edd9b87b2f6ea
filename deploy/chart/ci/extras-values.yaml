fullnameOverride: control-plane
global:
  imagePullSecrets: [first, {name: second}]
kcp:
  image: registry.example.com/ferroplane
  tag: custom
  v: 3
  batteries: []
  profiling: {enabled: true}
  extraFlags: [--logging-format=json, --max-workspace-mib=64]
  extraEnv: [{name: TZ, value: UTC}]
  extraVolumes: [{name: scratch, emptyDir: {}}]
  extraVolumeMounts: [{name: scratch, mountPath: /scratch}]
  podAnnotations: {example.com/team: platform}
  podLabels: {team: platform}
  nodeSelector: {kubernetes.io/arch: amd64}
  tolerations: [{key: dedicated, operator: Exists}]
  priorityClassName: high
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: In, values: [ssd]}]}]
  topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}
  hostAliases:
    enabled: true
    values: [{ip: 192.0.2.1, hostnames: [login.example.com]}]
