{{- if .Values.kcp.podDisruptionBudget.enabled -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "ferroplane.metadata" (list . "") | nindent 2 }}
spec:
  minAvailable: {{ .Values.kcp.podDisruptionBudget.minAvailable }}
  selector:
    matchLabels:
      {{- include "ferroplane.selector" . | nindent 6 }}
{{- end }}
