{{/* Returns one line for each combination of values that cannot work. */}}
{{- define "ferroplane.contradictions" -}}
{{ include "ferroplane.checkImage" . }}
{{ include "ferroplane.checkStore" . }}
{{ include "ferroplane.checkReplicas" . }}
{{ include "ferroplane.checkCertificates" . }}
{{ include "ferroplane.checkNetwork" . }}
{{ include "ferroplane.checkAuth" . }}
{{ include "ferroplane.checkAudit" . }}
{{ include "ferroplane.checkFlags" . }}
{{- end -}}

{{- define "ferroplane.checkImage" -}}
{{- $image := .Values.kcp.image }}
{{- if and (contains "@" $image) .Values.kcp.tag }}
kcp.tag has no effect, because kcp.image has a digest
{{- else if and (not (contains "@" $image)) (contains ":" (base $image)) }}
kcp.image must not contain a tag; use kcp.tag
{{- end }}
{{- end -}}

{{- define "ferroplane.checkStore" -}}
{{- if and .Values.persistence.databaseFile (not (include "ferroplane.isEmbedded" .)) }}
persistence.databaseFile cannot be used with postgres.url or kcp.etcd.serverAddress
{{- end }}
{{- $postgres := .Values.postgres -}}
{{- $etcd := .Values.kcp.etcd -}}
{{- if and $postgres.url $etcd.serverAddress }}
postgres.url and kcp.etcd.serverAddress are both set; choose one store
{{- end }}
{{- if and $postgres.url (not (regexMatch "^postgres(ql)?://" $postgres.url)) }}
postgres.url must start with postgres://
{{- end }}
{{- if regexMatch "^[^/]*//[^/]*:.*@|[?&][^=]*(password|%)[^=]*=" $postgres.url }}
postgres.url must not contain a password; put it in a Secret and set postgres.passwordSecretName
{{- end }}
{{- if and $postgres.caSecretName (regexMatch "[?&]sslmode=(disable|allow|prefer)" $postgres.url) }}
postgres.caSecretName requires TLS, but the sslmode in postgres.url does not
{{- end }}
{{- if and (contains "http://" $etcd.serverAddress) (contains "https://" $etcd.serverAddress) }}
kcp.etcd.serverAddress must not mix http:// and https://
{{- end }}
{{- range $key := list "passwordSecretName" "caSecretName" }}
{{- if and (get $postgres $key) (not $postgres.url) }}
postgres.{{ $key }} needs postgres.url
{{- end }}
{{- end }}
{{- if and $etcd.serverAddress (not (regexMatch "^https?://[^@]+$" $etcd.serverAddress)) }}
kcp.etcd.serverAddress must list https:// or http:// URLs without credentials; for PostgreSQL, set postgres.url
{{- end }}
{{- if and $etcd.tlsSecretName $etcd.clientCertificate.issuer }}
kcp.etcd.tlsSecretName and kcp.etcd.clientCertificate.issuer are both set; choose one
{{- end }}
{{- if ne (hasPrefix "https://" $etcd.serverAddress) (not (empty (include "ferroplane.etcdSecret" .))) }}
an https:// kcp.etcd.serverAddress and a client certificate (kcp.etcd.tlsSecretName or kcp.etcd.clientCertificate.issuer) must be set together
{{- end }}
{{- range $key := list "existingClaim" "storageClassName" }}
{{- if and (get $.Values.persistence $key) (not (include "ferroplane.isEmbedded" $)) }}
persistence.{{ $key }} is for the embedded store, but postgres.url or kcp.etcd.serverAddress is set
{{- end }}
{{- end }}
{{- if and .Values.persistence.existingClaim .Values.persistence.storageClassName }}
persistence.existingClaim and persistence.storageClassName are both set; choose one
{{- end }}
{{- end -}}

{{- define "ferroplane.checkReplicas" -}}
{{- $kcp := .Values.kcp -}}
{{- $replicas := int $kcp.replicas -}}
{{- if include "ferroplane.isEmbedded" . }}
{{- if gt $replicas 1 }}
kcp.replicas={{ $replicas }} needs a shared store; set postgres.url or kcp.etcd.serverAddress
{{- end }}
{{- if and $kcp.strategy (ne ($kcp.strategy.type | default "") "Recreate") }}
kcp.strategy.type must be Recreate with the embedded store; for rolling updates, set postgres.url or kcp.etcd.serverAddress
{{- end }}
{{- else if not $kcp.leaderElection.enabled }}
{{- if or (gt $replicas 1) (include "ferroplane.isRolling" .) }}
kcp.leaderElection.enabled=false needs kcp.replicas=1 and kcp.strategy.type=Recreate, or two pods would run the controllers
{{- end }}
{{- end }}
{{- if and $kcp.strategy.rollingUpdate (eq ($kcp.strategy.type | default "") "Recreate") }}
kcp.strategy.rollingUpdate contradicts kcp.strategy.type=Recreate
{{- end }}
{{- if and $kcp.podDisruptionBudget.enabled (gt $replicas 0) }}
{{- $min := toString $kcp.podDisruptionBudget.minAvailable }}
{{- $pods := int $min }}
{{- if hasSuffix "%" $min }}
{{- $pods = div (add (mul (trimSuffix "%" $min | int) $replicas) 99) 100 | int }}
{{- end }}
{{- if ge $pods $replicas }}
kcp.podDisruptionBudget.minAvailable={{ $min }} with kcp.replicas={{ $replicas }} would block every node drain
{{- end }}
{{- end }}
{{- end -}}

{{- define "ferroplane.checkCertificates" -}}
{{- $certs := .Values.certificates -}}
{{- $manager := $certs.certManager -}}
{{- if and $certs.existingSecret $manager.enabled }}
certificates.existingSecret and certificates.certManager.enabled are both set; choose one
{{- end }}
{{- range $name, $value := dict "certManager.issuerRef" $manager.issuerRef "certManager.duration" $manager.duration "privateKeys" $certs.privateKeys "subject" $certs.subject }}
{{- if and $value (not $manager.enabled) }}
certificates.{{ $name }} needs certificates.certManager.enabled
{{- end }}
{{- end }}
{{- range $key := list "dnsNames" "ipAddresses" }}
{{- if and $certs.existingSecret (get $certs $key) }}
certificates.{{ $key }} cannot change the certificate in certificates.existingSecret
{{- end }}
{{- end }}
{{- if and $certs.publiclyTrusted (not (and .Values.externalHostname (or $certs.existingSecret $manager.issuerRef))) }}
certificates.publiclyTrusted needs externalHostname, and certificates.certManager.issuerRef or certificates.existingSecret
{{- end }}
{{- end -}}

{{- define "ferroplane.checkNetwork" -}}
{{- $host := .Values.externalHostname -}}
{{- $service := .Values.service -}}
{{- $gateway := .Values.gateway -}}
{{- if and .Values.ingress.enabled $gateway.enabled }}
ingress.enabled and gateway.enabled are both set; choose one
{{- end }}
{{- range $key := list "ingress" "gateway" }}
{{- if and (get $.Values $key).enabled (or (not $host) (include "ferroplane.isAddress" $host)) }}
{{ $key }}.enabled needs a DNS name in externalHostname, because TLS passthrough routes by name
{{- end }}
{{- end }}
{{- if and $gateway.enabled (eq (empty $gateway.className) (empty $gateway.parentRefs)) }}
gateway.enabled needs either gateway.className or gateway.parentRefs
{{- end }}
{{- if and .Values.externalPort (not $host) }}
externalPort needs externalHostname
{{- end }}
{{- if eq (include "ferroplane.port" .) "0" }}
service.type=NodePort with externalHostname needs service.nodePort or externalPort
{{- end }}
{{- if and $service.nodePort (eq $service.type "ClusterIP") }}
service.nodePort contradicts service.type=ClusterIP
{{- end }}
{{- range $key := list "loadBalancerIP" "loadBalancerClass" }}
{{- if and (get $service $key) (ne $service.type "LoadBalancer") }}
service.{{ $key }} needs service.type=LoadBalancer
{{- end }}
{{- end }}
{{- end -}}

{{- define "ferroplane.checkAuth" -}}
{{- $oidc := .Values.oidc -}}
{{- $tokens := .Values.kcp.tokenAuth -}}
{{- if and $oidc.enabled .Values.authentication.configMapRef.name }}
oidc.enabled and authentication.configMapRef.name are both set; choose one
{{- end }}
{{- if and $oidc.enabled (not (and $oidc.issuerUrl $oidc.clientId)) }}
oidc.enabled needs oidc.issuerUrl and oidc.clientId
{{- end }}
{{- if and $tokens.enabled (not $tokens.config) }}
kcp.tokenAuth.enabled needs kcp.tokenAuth.config
{{- end }}
{{- if and $tokens.enabled .Values.credentials.existingSecret }}
kcp.tokenAuth.enabled cannot change credentials.existingSecret; add the tokens to its tokens.csv
{{- end }}
{{- end -}}

{{- define "ferroplane.checkAudit" -}}
{{- $audit := .Values.audit -}}
{{- if and $audit.webhook.secretName (not $audit.enabled) }}
audit.webhook.secretName needs audit.enabled
{{- end }}
{{- if and $audit.enabled $audit.log.dir }}
{{- $dir := print (clean $audit.log.dir) "/" }}
{{- $writable := and (include "ferroplane.isEmbedded" .) (hasPrefix "/data/" $dir) }}
{{- range .Values.kcp.extraVolumeMounts }}
{{- $writable = or $writable (and (not .readOnly) (hasPrefix (print (clean .mountPath) "/") $dir)) }}
{{- end }}
{{- if not $writable }}
audit.log.dir must be on a writable volume; add one to kcp.extraVolumeMounts, or leave it empty to log to standard output
{{- end }}
{{- else if $audit.enabled }}
{{- range $key, $value := omit $audit.log "dir" }}
{{- if toString $value }}
audit.log.{{ $key }} needs audit.log.dir, because standard output is not rotated
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "ferroplane.checkFlags" -}}
{{- $own := include "ferroplane.flags" . | fromYaml -}}
{{- range .Values.kcp.extraFlags }}
{{- $name := regexFind "[a-z][a-z0-9-]*" . }}
{{- if and (hasPrefix "-" .) (hasKey $own $name) }}
kcp.extraFlags contains --{{ $name }}, which the chart sets from other values
{{- end }}
{{- if and (eq . "--anonymous-auth=false") (not (dig "httpGet" "httpHeaders" "" ($.Values.kcp.readinessProbe | default dict))) }}
kcp.extraFlags contains --anonymous-auth=false, but kcp.readinessProbe and the other probes have no credentials
{{- end }}
{{- end }}
{{- end -}}
