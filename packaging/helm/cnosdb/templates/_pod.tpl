{{/* The parts of a pod that nodes, query nodes and the retiring Job share. */}}

{{/* Writes a map as dotted keys of TOML. Helm's toToml would write integers as floats. */}}
{{- define "cnosdb.toml" -}}
{{- range $key, $value := .table }}
  {{- if kindIs "map" $value }}
    {{- include "cnosdb.toml" (dict "prefix" (printf "%s%s." $.prefix $key) "table" $value) }}
  {{- else }}
    {{- printf "%s%s = %s\n" $.prefix $key (toJson $value) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "cnosdb.settings" -}}
{{- if gt (int .Values.defaultReplicas) (int .Values.replicas) }}
  {{- fail "defaultReplicas is above replicas: lower the former, or raise the latter" }}
{{- end }}
{{- $security := dict "allow_plaintext" true }}
{{- if include "cnosdb.tlsSecret" . }}
  {{- $security = dict "certificate" "/run/tls/tls.crt" "private_key" "/run/tls/tls.key" "require_tls" true }}
{{- end }}
{{- $own := dict "security" $security "cluster" (dict "rejoin" true "default_replicas" .Values.defaultReplicas) }}
{{- include "cnosdb.toml" (dict "prefix" "" "table" (mergeOverwrite $own (deepCopy .Values.settings))) }}
{{- end }}

{{/* Settings are read only at the start, so a change of them replaces the pods. */}}
{{- define "cnosdb.podAnnotations" -}}
{{- dict "checksum/settings" (include "cnosdb.settings" . | sha256sum) | merge (deepCopy .Values.podAnnotations) | toYaml }}
{{- end }}

{{- define "cnosdb.podLabels" -}}
{{- with omit .Values.podLabels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" "cnosdb/set" }}
{{- toYaml . }}
{{- end }}
{{- end }}

{{- define "cnosdb.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "cnosdb.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The container of a node, and the volumes except `data`. Takes {root, arguments, resources}. */}}
{{- define "cnosdb.server" -}}
{{- $root := .root }}
{{- $tls := include "cnosdb.tlsSecret" $root -}}
terminationGracePeriodSeconds: {{ $root.Values.terminationGracePeriodSeconds }}
containers:
  - name: cnosdb
    {{- include "cnosdb.container" $root | nindent 4 }}
    command: [cnosdb, run]
    args:
      - --config=/etc/cnosdb/cnosdb.toml
      - --data-dir=/var/lib/cnosdb/data
      - --pg-addr=[::]:5432
      - --http-addr=[::]:8902
      - --rpc-addr=[::]:8903
      - --status-addr=[::]:8904
      - --cluster-secret-file=/run/secrets/cnosdb/cluster-secret
      - --join={{ include "cnosdb.seeds" $root }}
      - --node-name=$(POD_NAME)
      {{- toYaml .arguments | nindent 6 }}
    env:
      - name: POD_NAME
        valueFrom: {fieldRef: {fieldPath: metadata.name}}
      - name: POD_IP
        valueFrom: {fieldRef: {fieldPath: status.podIP}}
      - name: CNOSDB_ROOT_PASSWORD_FILE
        value: /run/secrets/cnosdb/root-password
      {{- with $root.Values.extraEnv }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    ports:
      - {name: postgresql, containerPort: 5432}
      - {name: http, containerPort: 8902}
      - {name: rpc, containerPort: 8903}
      - {name: status, containerPort: 8904}
    livenessProbe:
      httpGet: {path: /health/live, port: status}
      periodSeconds: 10
      timeoutSeconds: 5
      failureThreshold: 6
    readinessProbe:
      httpGet: {path: /health/ready, port: status}
      periodSeconds: 2
      timeoutSeconds: 2
      failureThreshold: 3
    lifecycle:
      # Lets the Service take the pod out before the server refuses clients.
      preStop: {sleep: {seconds: 5}}
    resources: {{- toYaml .resources | nindent 6 }}
    volumeMounts:
      - {name: data, mountPath: /var/lib/cnosdb}
      - {name: settings, mountPath: /etc/cnosdb, readOnly: true}
      - {name: secret, mountPath: /run/secrets/cnosdb, readOnly: true}
      - {name: init, mountPath: /run/init, readOnly: true}
      {{- if $tls }}
      - {name: tls, mountPath: /run/tls, readOnly: true}
      {{- end }}
      {{- with $root.Values.extraVolumeMounts }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
volumes:
  - name: settings
    configMap: {name: {{ include "cnosdb.name" $root }}}
  - name: secret
    secret: {secretName: {{ include "cnosdb.secret" $root | quote }}, defaultMode: 0440}
  - name: init
    secret: {secretName: {{ include "cnosdb.name" $root }}-init, defaultMode: 0440}
  {{- if $tls }}
  - name: tls
    secret: {secretName: {{ quote $tls }}, defaultMode: 0440}
  {{- end }}
  {{- with $root.Values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
