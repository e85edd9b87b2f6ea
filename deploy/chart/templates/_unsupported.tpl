{{/* The values of kcp's chart that this chart cannot honour, and what to do instead. */}}
{{- define "ferroplane.kcpOnlyValues" -}}
etcd: this chart does not install etcd; use the embedded store, postgres.url or kcp.etcd.serverAddress
letsEncrypt: create the issuer yourself, and set certificates.certManager.issuerRef and certificates.publiclyTrusted
development.rootIdentities: the server always generates the identities
kcp.logicalClusterAdminFlag: there is only one shard
kcp.externalLogicalClusterAdminFlag: there is only one shard
kcp.profiling.port: profiles are served on the main port
kcp.securityContext: use kcp.podSecurityContext
kcp.tokenAuth.fileName: the file is always called tokens.csv
kcp.volumeSize: use persistence.size for the store, and audit.log.dir for the audit log
kcp.volumeClassName: use persistence.storageClassName for the store, and audit.log.dir for the audit log
audit.volumeSize: the chart creates no volume for the audit log; see audit.log.dir
audit.volumeClassName: the chart creates no volume for the audit log; see audit.log.dir
{{- $moved := dict "service" "service" "ingress" "ingress" "gateway" "gateway" "certificateIssuer" "certificates.certManager.issuerRef" "extraDNSNames" "certificates.dnsNames" }}
{{- range $key, $_ := .Values.kcpFrontProxy }}
kcpFrontProxy.{{ $key }}: there is no front proxy{{ with get $moved $key }}; use {{ . }}{{ end }}
{{- end }}
{{- end -}}

{{/* Returns one line for each such value that is set. A feature that is turned off is accepted. */}}
{{- define "ferroplane.unsupported" -}}
{{- range $path, $advice := include "ferroplane.kcpOnlyValues" . | fromYaml }}
{{- $value := $.Values }}
{{- range splitList "." $path }}
{{- $value = index ($value | default dict) . }}
{{- end }}
{{- if and $value (not (and (kindIs "map" $value) (eq (toString $value.enabled) "false"))) }}
{{ $path }} is not supported: {{ $advice }}
{{- end }}
{{- end }}
{{- range .Values.kcp.batteries }}
{{- if not (has . (list "workspace-types" "metrics-viewer")) }}
kcp.batteries may only contain workspace-types and metrics-viewer, not {{ . }}; the chart creates the administrators itself
{{- end }}
{{- end }}
{{- if hasSuffix "kcp-dev/kcp" .Values.kcp.image }}
kcp.image must be an image of Ferroplane, not of kcp
{{- end }}
{{- end -}}
