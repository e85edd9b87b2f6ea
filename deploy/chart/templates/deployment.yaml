{{- include "ferroplane.generate" . -}}
{{- $kcp := .Values.kcp -}}
{{- $name := include "ferroplane.name" . -}}
{{- $embedded := include "ferroplane.isEmbedded" . -}}
{{- $files := include "ferroplane.files" . | fromYaml -}}
{{- /* Requests in flight take up to 60 s, and the audit backends up to 10 s. */ -}}
{{- $graceSeconds := 75 -}}
{{- if include "ferroplane.isRolling" . -}}
  {{- $graceSeconds = add $graceSeconds $kcp.shutdown.delaySeconds $kcp.shutdown.idleConnectionsSeconds -}}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "ferroplane.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ int $kcp.replicas }}
  selector:
    matchLabels:
      {{- include "ferroplane.selector" . | nindent 6 }}
  strategy:
    {{- if include "ferroplane.isRolling" . }}
    type: RollingUpdate
    rollingUpdate: {{ $kcp.strategy.rollingUpdate | default (dict "maxSurge" 1 "maxUnavailable" 0) | toJson }}
    {{- else }}
    type: Recreate
    {{- end }}
  template:
    metadata:
      labels:
        {{- merge (include "ferroplane.labels" . | fromYaml) $kcp.podLabels | toYaml | nindent 8 }}
      annotations:
        # The server only reads these files at startup, so a change must replace the pods.
        checksum/files: {{ list .generated (and .Values.audit.enabled .Values.audit.policy.config) | toJson | sha256sum | quote }}
        {{- with $kcp.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      # The server never calls the cluster that it runs in.
      automountServiceAccountToken: false
      # Services would otherwise add variables such as FERROPLANE_PORT to the server's environment.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ $graceSeconds }}
      securityContext:
        {{- toYaml $kcp.podSecurityContext | nindent 8 }}
      {{- with .Values.global.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ if kindIs "map" . }}{{ quote .name }}{{ else }}{{ quote . }}{{ end }}
        {{- end }}
      {{- end }}
      {{- range $key := list "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "priorityClassName" }}
      {{- with get $kcp $key }}
      {{- dict $key . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- if not (or $kcp.affinity $embedded) }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "ferroplane.selector" . | nindent 20 }}
      {{- end }}
      {{- if $kcp.hostAliases.enabled }}
      hostAliases:
        {{- toYaml $kcp.hostAliases.values | nindent 8 }}
      {{- end }}
      containers:
        - name: ferroplane
          image: {{ ternary $kcp.image (printf "%s:%s" $kcp.image ($kcp.tag | default .Chart.AppVersion)) (contains "@" $kcp.image) | quote }}
          imagePullPolicy: {{ $kcp.pullPolicy }}
          args:
            - start
            {{- range $flag, $value := include "ferroplane.flags" . | fromYaml }}
            - {{ printf "--%s=%s" $flag $value | quote }}
            {{- end }}
            {{- range $kcp.extraFlags }}
            - {{ quote . }}
            {{- end }}
          env:
            # These make `kubectl exec ... ferroplane store` use the server's store.
            {{- $flags := include "ferroplane.flags" . | fromYaml }}
            - name: KINE_ENDPOINT
              value: {{ get $flags "etcd-servers" | quote | replace "\"embedded\"" "sqlite:///data/ferroplane/ferroplane.db" }}
            {{- range $name, $flag := dict "CA" "etcd-cafile" "CERT" "etcd-certfile" "KEY" "etcd-keyfile" }}
            {{- with get $flags $flag }}
            - {name: KINE_{{ $name }}_FILE, value: {{ quote . }}}
            {{- end }}
            {{- end }}
            {{- if .Values.persistence.databaseFile }}
            # After a failed restore or a typo, the server must not start with an empty store.
            - {name: FERROPLANE_EXPECT_DATA, value: "1"}
            {{- end }}
            {{- with .Values.postgres.passwordSecretName }}
            - name: PGPASSWORD
              valueFrom:
                secretKeyRef:
                  name: {{ quote . }}
                  key: {{ quote $.Values.postgres.passwordSecretKeyName }}
            {{- end }}
            {{- with $kcp.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: https, containerPort: 6443}
          {{- range $key := list "startupProbe" "livenessProbe" "readinessProbe" "resources" }}
          {{- with get $kcp $key }}
          {{- dict $key . | toYaml | nindent 10 }}
          {{- end }}
          {{- end }}
          securityContext:
            {{- toYaml $kcp.containerSecurityContext | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            {{- range $dir, $_ := $files }}
            - {name: {{ $dir }}, mountPath: /etc/ferroplane/{{ $dir }}, readOnly: true}
            {{- end }}
            {{- if .Values.audit.enabled }}
            - {name: audit-policy, mountPath: {{ quote .Values.audit.policy.dir }}, readOnly: true}
            {{- end }}
            {{- if $embedded }}
            - {name: data, mountPath: /data}
            # For SQLite's temporary files.
            - {name: tmp, mountPath: /tmp}
            {{- end }}
            {{- with $kcp.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- range $dir, $source := $files }}
        - name: {{ $dir }}
          {{- toYaml $source | nindent 10 }}
        {{- end }}
        {{- if .Values.audit.enabled }}
        - name: audit-policy
          configMap: {name: {{ $name }}-audit-policy}
        {{- end }}
        {{- if $embedded }}
        - name: data
          persistentVolumeClaim:
            claimName: {{ .Values.persistence.existingClaim | default (print $name "-data") | quote }}
        - name: tmp
          emptyDir: {}
        {{- end }}
        {{- with $kcp.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
