{{- if .Values.audit.enabled -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ferroplane.metadata" (list . "-audit-policy") | nindent 2 }}
data:
  {{- dict .Values.audit.policy.fileName .Values.audit.policy.config | toYaml | nindent 2 }}
{{- end }}
