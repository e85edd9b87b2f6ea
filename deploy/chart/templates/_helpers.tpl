{{/* Names, labels and addresses. A helper that answers a question returns "true" or nothing. */}}

{{- define "ferroplane.name" -}}
{{- $name := ternary .Release.Name (printf "%s-ferroplane" .Release.Name) (contains "ferroplane" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{- define "ferroplane.selector" -}}
app.kubernetes.io/name: ferroplane
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "ferroplane.labels" -}}
{{ include "ferroplane.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* Renders an object's name, namespace and labels. Takes the root context and a name suffix. */}}
{{- define "ferroplane.metadata" -}}
{{- $root := index . 0 -}}
name: {{ include "ferroplane.name" $root }}{{ index . 1 }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "ferroplane.labels" $root | nindent 2 }}
{{- end -}}

{{- define "ferroplane.isEmbedded" -}}
{{- if not (or .Values.postgres.url .Values.kcp.etcd.serverAddress) }}true{{ end -}}
{{- end -}}

{{/* Whether old and new pods run at the same time during an upgrade. */}}
{{- define "ferroplane.isRolling" -}}
{{- if not (or (include "ferroplane.isEmbedded" .) (eq (.Values.kcp.strategy.type | default "") "Recreate")) }}true{{ end -}}
{{- end -}}

{{- define "ferroplane.generatesCertificate" -}}
{{- if not (or .Values.certificates.existingSecret .Values.certificates.certManager.enabled) }}true{{ end -}}
{{- end -}}

{{- define "ferroplane.isAddress" -}}
{{- if regexMatch "^[0-9.]+$" . }}true{{ end -}}
{{- end -}}

{{- define "ferroplane.host" -}}
{{- .Values.externalHostname | default (printf "%s.%s.svc" (include "ferroplane.name" .) .Release.Namespace) -}}
{{- end -}}

{{- define "ferroplane.port" -}}
{{- $port := .Values.service.port -}}
{{- if or .Values.ingress.enabled .Values.gateway.enabled -}}
  {{- $port = 443 -}}
{{- else if and .Values.externalHostname (eq .Values.service.type "NodePort") -}}
  {{- $port = .Values.service.nodePort -}}
{{- end -}}
{{- .Values.externalPort | default $port | int -}}
{{- end -}}

{{- define "ferroplane.url" -}}
https://{{ include "ferroplane.host" . }}:{{ include "ferroplane.port" . }}
{{- end -}}

{{/* The names of the serving certificate, as YAML with the keys dnsNames and ipAddresses. */}}
{{- define "ferroplane.certificateNames" -}}
{{- $dns := .Values.certificates.dnsNames -}}
{{- $ips := .Values.certificates.ipAddresses -}}
{{- $host := include "ferroplane.host" . -}}
{{- if include "ferroplane.isAddress" $host -}}
  {{- $ips = prepend $ips $host -}}
{{- else -}}
  {{- $dns = prepend $dns $host -}}
{{- end -}}
{{- if not .Values.certificates.publiclyTrusted -}}
  {{- $name := include "ferroplane.name" . -}}
  {{- $qualified := printf "%s.%s" $name .Release.Namespace -}}
  {{- $dns = concat $dns (list $name $qualified (print $qualified ".svc") (print $qualified ".svc.cluster.local") "localhost") -}}
  {{- $ips = append $ips "127.0.0.1" -}}
{{- end -}}
dnsNames: {{ uniq $dns | toJson }}
ipAddresses: {{ uniq $ips | toJson }}
{{- end -}}

{{/* Helm and cert-manager use different Secrets, so that neither overwrites the other's. */}}
{{- define "ferroplane.tlsSecret" -}}
{{- $suffix := ternary "-issued-tls" "-tls" .Values.certificates.certManager.enabled -}}
{{- .Values.certificates.existingSecret | default (print (include "ferroplane.name" .) $suffix) -}}
{{- end -}}

{{- define "ferroplane.credentialsSecret" -}}
{{- .Values.credentials.existingSecret | default (print (include "ferroplane.name" .) "-credentials") -}}
{{- end -}}

{{- define "ferroplane.etcdSecret" -}}
{{- if .Values.kcp.etcd.clientCertificate.issuer -}}
{{ include "ferroplane.name" . }}-etcd-client
{{- else -}}
{{ .Values.kcp.etcd.tlsSecretName }}
{{- end -}}
{{- end -}}
