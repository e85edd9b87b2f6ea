{{- if .Values.gateway.enabled -}}
{{- $name := include "ferroplane.name" . -}}
apiVersion: gateway.networking.k8s.io/v1
kind: TLSRoute
metadata:
  {{- include "ferroplane.metadata" (list . "") | nindent 2 }}
spec:
  parentRefs: {{ .Values.gateway.parentRefs | default (list (dict "name" $name)) | toJson }}
  hostnames: [{{ quote .Values.externalHostname }}]
  rules:
    - backendRefs:
        - {name: {{ $name }}, port: {{ int .Values.service.port }}}
{{- if .Values.gateway.className }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  {{- include "ferroplane.metadata" (list . "") | nindent 2 }}
spec:
  gatewayClassName: {{ quote .Values.gateway.className }}
  listeners:
    - name: tls
      protocol: TLS
      hostname: {{ quote .Values.externalHostname }}
      port: {{ include "ferroplane.port" . }}
      tls: {mode: Passthrough}
{{- end }}
{{- end }}
