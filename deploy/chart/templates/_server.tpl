{{/* The server's flags and files. Each helper returns a YAML map. */}}

{{/* Maps the name of each flag to its value, without kcp.extraFlags. */}}
{{- define "ferroplane.flags" -}}
{{- $kcp := .Values.kcp -}}
secure-port: "6443"
external-hostname: {{ include "ferroplane.host" . | quote }}
shard-base-url: {{ include "ferroplane.url" . }}
service-account-jwks-uri: {{ include "ferroplane.url" . }}/openid/v1/jwks
tls-cert-file: /etc/ferroplane/tls/tls.crt
tls-private-key-file: /etc/ferroplane/tls/tls.key
{{- if not .Values.certificates.publiclyTrusted }}
root-ca-file: /etc/ferroplane/tls/ca.crt
{{- end }}
service-account-private-key-file: /etc/ferroplane/credentials/sa.key
token-auth-file: /etc/ferroplane/credentials/tokens.csv
batteries-included: {{ join "," $kcp.batteries | default "-admin,-workspace-types" | quote }}
enable-home-workspaces: {{ $kcp.homeWorkspaces.enabled | quote }}
v: {{ $kcp.v | quote }}
{{- if $kcp.profiling.enabled }}
profiling: "true"
{{- end }}

{{- if include "ferroplane.isEmbedded" . }}
root-directory: /data/ferroplane
etcd-servers: {{ with .Values.persistence.databaseFile }}sqlite:///data/{{ . }}{{ else }}embedded{{ end }}
{{- else }}
root-directory: ""
etcd-servers: {{ .Values.postgres.url | default $kcp.etcd.serverAddress | quote }}
enable-leader-election: {{ $kcp.leaderElection.enabled | quote }}
{{- end }}
{{- if .Values.postgres.caSecretName }}
etcd-cafile: /etc/ferroplane/postgres/{{ .Values.postgres.caSecretKeyName }}
{{- else if include "ferroplane.etcdSecret" . }}
etcd-cafile: /etc/ferroplane/etcd/ca.crt
etcd-certfile: /etc/ferroplane/etcd/tls.crt
etcd-keyfile: /etc/ferroplane/etcd/tls.key
{{- end }}
{{- with $kcp.etcd.prefix }}
etcd-prefix: {{ quote . }}
{{- end }}
{{- if include "ferroplane.isRolling" . }}
shutdown-delay-duration: {{ int $kcp.shutdown.delaySeconds }}s
shutdown-idle-connections: {{ int $kcp.shutdown.idleConnectionsSeconds }}s
{{- end }}

{{- if .Values.authentication.configMapRef.name }}
authentication-config: /etc/ferroplane/authentication/config.yaml
{{- end }}
{{- if .Values.authentication.clientCASecretName }}
client-ca-file: /etc/ferroplane/client-ca/ca.crt
{{- end }}
{{- if $kcp.authorization.webhook.secretName }}
authorization-webhook-config-file: /etc/ferroplane/authorization-webhook/kubeconfig
{{- end }}
{{- if .Values.oidc.enabled }}
{{- $oidc := .Values.oidc }}
oidc-issuer-url: {{ quote $oidc.issuerUrl }}
oidc-client-id: {{ quote $oidc.clientId }}
oidc-username-claim: {{ quote $oidc.usernameClaim }}
oidc-username-prefix: {{ quote $oidc.usernamePrefix }}
oidc-groups-claim: {{ quote $oidc.groupClaim }}
oidc-groups-prefix: {{ quote $oidc.groupsPrefix }}
{{- if $oidc.caSecretName }}
oidc-ca-file: /etc/ferroplane/oidc/{{ $oidc.caSecretKeyName }}
{{- end }}
{{- end }}

{{- if .Values.audit.enabled }}
{{- $audit := .Values.audit }}
audit-policy-file: {{ printf "%s/%s" $audit.policy.dir $audit.policy.fileName | quote }}
audit-log-path: {{ ternary "-" (print $audit.log.dir "/audit.log") (empty $audit.log.dir) | quote }}
{{- range $key, $value := omit $audit.log "dir" }}
{{- if toString $value }}
audit-log-{{ lower $key }}: {{ int $value | quote }}
{{- end }}
{{- end }}
{{- if $audit.webhook.secretName }}
audit-webhook-config-file: /etc/ferroplane/audit-webhook/kubeconfig
{{- end }}
{{- end }}
{{- end -}}

{{/*
Maps directories in /etc/ferroplane to their volume sources. The pod only gets the keys that it
needs from our own Secrets, and a missing key stops it from starting with a clear event.
*/}}
{{- define "ferroplane.files" -}}
tls:
  secret:
    secretName: {{ include "ferroplane.tlsSecret" . | quote }}
    items:
      - {key: tls.crt, path: tls.crt}
      - {key: tls.key, path: tls.key}
      {{- if not .Values.certificates.publiclyTrusted }}
      - {key: ca.crt, path: ca.crt}
      {{- end }}
credentials:
  secret:
    secretName: {{ include "ferroplane.credentialsSecret" . | quote }}
    items:
      - {key: sa.key, path: sa.key}
      - {key: tokens.csv, path: tokens.csv}
{{- /* A Secret with a CA often contains its private key too. */}}
{{- with .Values.postgres.caSecretName }}
postgres: {{ include "ferroplane.oneKey" (list . $.Values.postgres.caSecretKeyName) }}
{{- end }}
{{- with and .Values.oidc.enabled .Values.oidc.caSecretName }}
oidc: {{ include "ferroplane.oneKey" (list . $.Values.oidc.caSecretKeyName) }}
{{- end }}
{{- with .Values.authentication.clientCASecretName }}
client-ca: {{ include "ferroplane.oneKey" (list . "ca.crt") }}
{{- end }}
{{- with include "ferroplane.etcdSecret" . }}
etcd: {secret: {secretName: {{ quote . }}}}
{{- end }}
{{- with .Values.authentication.configMapRef.name }}
authentication: {configMap: {name: {{ quote . }}}}
{{- end }}
{{- with .Values.kcp.authorization.webhook.secretName }}
authorization-webhook: {secret: {secretName: {{ quote . }}}}
{{- end }}
{{- with and .Values.audit.enabled .Values.audit.webhook.secretName }}
audit-webhook: {secret: {secretName: {{ quote . }}}}
{{- end }}
{{- end -}}

{{/* Renders a volume source. Takes the name of a Secret and one of its keys. */}}
{{- define "ferroplane.oneKey" -}}
{{- $item := dict "key" (index . 1) "path" (index . 1) -}}
{{- dict "secret" (dict "secretName" (index . 0) "items" (list $item)) | toJson -}}
{{- end -}}
