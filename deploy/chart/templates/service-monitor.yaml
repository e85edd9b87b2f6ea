{{- $monitor := .Values.kcp.monitoring.serviceMonitor -}}
{{- if $monitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "ferroplane.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- merge dict $monitor.labels (include "ferroplane.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  # The dashboard and the alert rules expect the job to be called "ferroplane".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "ferroplane.selector" . | nindent 6 }}
  endpoints:
    - port: https
      scheme: https
      path: /metrics
      interval: {{ quote $monitor.interval }}
      authorization:
        credentials:
          name: {{ include "ferroplane.credentialsSecret" . | quote }}
          key: metrics-token
      tlsConfig:
        # Prometheus connects to the address of each pod, which is not in the certificate.
        serverName: {{ include "ferroplane.host" . | quote }}
        {{- if not .Values.certificates.publiclyTrusted }}
        ca:
          secret:
            name: {{ include "ferroplane.tlsSecret" . | quote }}
            key: ca.crt
        {{- end }}
{{- end }}
