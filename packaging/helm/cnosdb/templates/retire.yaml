{{- /* Before an upgrade removes pods, this Job moves their replicas and votes to the other nodes. */}}
{{- $sets := include "cnosdb.sets" . | fromJsonArray }}
{{- $leaving := list }}
{{- $found := 0 }}
{{- range $set := $sets }}
  {{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $set.name }}
    {{- $found = add1 $found }}
    {{- range untilStep (int $set.replicas) (int .spec.replicas) 1 }}
      {{- $leaving = prepend $leaving (printf "%s-%d" $set.name .) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $running := 0 }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "" | default dict).items }}
  {{- if eq (dig "spec" "serviceName" "" .) (printf "%s-nodes" (include "cnosdb.name" $)) }}
    {{- $running = add1 $running }}
  {{- end }}
{{- end }}
{{- if and $running (or (ne (int $running) (int $found)) (ne (int $running) (len $sets))) }}
  {{- fail "zones cannot be changed, because that would remove pods with their rows: install a new release, and restore a backup" }}
{{- end }}
{{- if $leaving }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "cnosdb.name" . }}-retire
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    metadata:
      labels:
        app.kubernetes.io/name: cnosdb-retire
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
    spec:
      {{- include "cnosdb.pod" . | nindent 6 }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      restartPolicy: Never
      containers:
        - name: retire
          {{- include "cnosdb.container" . | nindent 10 }}
          command: [cnosdb-cli]
          args:
            - --host={{ (first $sets).name }}-0.{{ include "cnosdb.domain" . }}
            {{- /* The nodes that run now decide, not those of the new release. */}}
            {{- $settings := lookup "v1" "ConfigMap" .Release.Namespace (include "cnosdb.name" .) }}
            {{- if dig "data" "cnosdb.toml" "" $settings | contains "security.certificate" }}
            - --sslmode=require
            {{- end }}
            - --command=SET statement_timeout = 0
            {{- /* Twice: a retired pod that restarts while the next one drains joins again, and gets its replicas. */}}
            {{- range concat $leaving $leaving }}
            - --command=ALTER NODE IF EXISTS '{{ . }}' RETIRE
            {{- end }}
          env:
            - name: PGPASSWORD
              valueFrom:
                secretKeyRef: {name: {{ include "cnosdb.secret" . | quote }}, key: root-password}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 128Mi}
{{- end }}
