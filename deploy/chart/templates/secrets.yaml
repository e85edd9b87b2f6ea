{{- include "ferroplane.generate" . -}}
{{- range $suffix, $data := .generated }}
{{- if $data }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "ferroplane.metadata" (list $ (print "-" $suffix)) | nindent 2 }}
  annotations:
    # The data outlives the release, so its kubeconfigs and tokens must stay valid too.
    helm.sh/resource-policy: keep
type: {{ ternary "kubernetes.io/tls" "Opaque" (eq $suffix "tls") }}
data:
  {{- range $key, $value := $data }}
  {{ $key }}: {{ b64enc $value | quote }}
  {{- end }}
{{- end }}
{{- end }}
