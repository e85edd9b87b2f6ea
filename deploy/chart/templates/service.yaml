{{- $service := .Values.service -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "ferroplane.metadata" (list . "") | nindent 2 }}
  {{- with $service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- range $key := list "clusterIP" "loadBalancerIP" "loadBalancerClass" }}
  {{- with get $service $key }}
  {{ $key }}: {{ quote . }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "ferroplane.selector" . | nindent 4 }}
  ports:
    - name: https
      port: {{ int $service.port }}
      targetPort: https
      {{- with $service.nodePort }}
      nodePort: {{ int . }}
      {{- end }}
