{{/*
Sets .generated to the contents of the Secrets that the chart generates, as the maps "tls" and
"credentials". It only does so once, so that all templates see the same random values.

Whatever the cluster already has is kept. `helm template` cannot see the cluster, and so generates
everything again.
*/}}
{{- define "ferroplane.generate" -}}
{{- if not (hasKey . "generated") -}}
  {{- $_ := set . "generated" (dict "tls" dict "credentials" dict) -}}
  {{- if include "ferroplane.generatesCertificate" . -}}
    {{- include "ferroplane.generateCertificate" . -}}
  {{- end -}}
  {{- if not .Values.credentials.existingSecret -}}
    {{- include "ferroplane.generateCredentials" . -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* If the names have changed, the same CA signs a new certificate, so kubeconfigs keep working. */}}
{{- define "ferroplane.generateCertificate" -}}
{{- $days := 3650 -}}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "ferroplane.tlsSecret" .)).data | default dict -}}
{{- $names := include "ferroplane.certificateNames" . -}}
{{- $new := .generated.tls -}}
{{- if eq (get $old "names" | b64dec) $names -}}
  {{- range $key := list "ca.crt" "ca.key" "tls.crt" "tls.key" -}}
    {{- $_ := set $new $key (get $old $key | b64dec) -}}
  {{- end -}}
{{- else -}}
  {{- $ca := "" -}}
  {{- if hasKey $old "ca.key" -}}
    {{- $ca = buildCustomCert (get $old "ca.crt") (get $old "ca.key") -}}
  {{- else -}}
    {{- $ca = genCAWithKey "ferroplane-ca" $days (genPrivateKey "ecdsa") -}}
  {{- end -}}
  {{- $parsed := fromYaml $names -}}
  {{- $cert := genSignedCertWithKey "ferroplane" $parsed.ipAddresses $parsed.dnsNames $days $ca (genPrivateKey "ecdsa") -}}
  {{- $_ := merge $new (dict "ca.crt" $ca.Cert "ca.key" $ca.Key "tls.crt" $cert.Cert "tls.key" $cert.Key) -}}
{{- end -}}
{{- $_ := set $new "names" $names -}}
{{- end -}}

{{- define "ferroplane.generateCredentials" -}}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "ferroplane.credentialsSecret" .)).data | default dict -}}
{{- $new := .generated.credentials -}}
{{- $_ := set $new "sa.key" (get $old "sa.key" | b64dec | default (genPrivateKey "ecdsa")) -}}
{{- $lines := list -}}
{{- range $user, $group := dict "kcp-admin" "system:kcp:admin" "shard-admin" "system:masters" "metrics" "system:monitoring" -}}
  {{- $key := print $user "-token" -}}
  {{- $token := get $old $key | b64dec | default (randAlphaNum 43) -}}
  {{- $_ := set $new $key $token -}}
  {{- $lines = append $lines (join "," (list $token $user $user $group)) -}}
{{- end -}}
{{- if .Values.kcp.tokenAuth.enabled -}}
  {{- $lines = append $lines (trim .Values.kcp.tokenAuth.config) -}}
{{- end -}}
{{- $_ := set $new "tokens.csv" (print (join "\n" $lines) "\n") -}}
{{- $_ := set $new "admin.kubeconfig" (include "ferroplane.kubeconfig" .) -}}
{{- end -}}

{{/* A kubeconfig with the same contexts as the one that `ferroplane start` writes. */}}
{{- define "ferroplane.kubeconfig" -}}
{{- $url := ternary "https://127.0.0.1:6443" (include "ferroplane.url" .) (empty .Values.externalHostname) -}}
apiVersion: v1
kind: Config
current-context: root
clusters:
{{- range $name, $path := dict "base" "" "root" "/clusters/root" "system:admin" "/clusters/system:admin" }}
  - name: {{ $name }}
    cluster:
      server: {{ $url }}{{ $path }}
      {{- if $.generated.tls }}
      certificate-authority-data: {{ get $.generated.tls "ca.crt" | b64enc }}
      {{- else if not $.Values.certificates.publiclyTrusted }}
      certificate-authority: ferroplane-ca.crt
      {{- end }}
{{- end }}
contexts:
  - {name: base, context: {cluster: base, user: kcp-admin}}
  - {name: root, context: {cluster: root, user: kcp-admin}}
  - {name: shard-base, context: {cluster: base, user: shard-admin}}
  - {name: "system:admin", context: {cluster: "system:admin", user: shard-admin}}
users:
{{- range $user := list "kcp-admin" "shard-admin" }}
  - {name: {{ $user }}, user: {token: {{ get $.generated.credentials (print $user "-token") | quote }}}}
{{- end }}
{{ end -}}
