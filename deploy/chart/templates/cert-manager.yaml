{{- $name := include "ferroplane.name" . -}}
{{- $certs := .Values.certificates -}}
{{- if $certs.certManager.enabled }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "ferroplane.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ include "ferroplane.tlsSecret" . }}
  issuerRef: {{ $certs.certManager.issuerRef | default (dict "name" (print $name "-ca")) | toJson }}
  duration: {{ $certs.certManager.duration | default "8760h0m0s" | quote }}
  usages: [digital signature, key encipherment, server auth]
  {{- range $key, $value := merge (dict "privateKey" $certs.privateKeys "subject" $certs.subject) (include "ferroplane.certificateNames" . | fromYaml) }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
{{- if not $certs.certManager.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "ferroplane.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "ferroplane.metadata" (list . "-ca") | nindent 2 }}
spec:
  secretName: {{ $name }}-ca
  issuerRef: {name: {{ $name }}-self-signed}
  isCA: true
  commonName: ferroplane-ca
  duration: 87600h0m0s
  # Keep the key when the CA is renewed, so that kubeconfigs with the old CA keep working.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "ferroplane.metadata" (list . "-ca") | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}
{{- end }}
{{- with .Values.kcp.etcd.clientCertificate.issuer }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "ferroplane.metadata" (list $ "-etcd-client") | nindent 2 }}
spec:
  secretName: {{ include "ferroplane.etcdSecret" $ }}
  issuerRef: {name: {{ quote . }}}
  commonName: {{ quote $.Values.kcp.etcd.clientCertificate.commonName }}
  duration: 8760h0m0s
  usages: [digital signature, key encipherment, client auth]
{{- end }}
