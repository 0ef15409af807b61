apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "cnosdb.name" . }}
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
data:
  cnosdb.toml: | {{- include "cnosdb.settings" . | trim | nindent 4 }}
---
# A Secret, because such SQL often has passwords.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "cnosdb.name" . }}-init
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
data:
  init.sql: {{ b64enc .Values.initSql | quote }}
{{- if not .Values.existingSecret }}
{{- $old := lookup "v1" "Secret" .Release.Namespace (include "cnosdb.name" .) | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "cnosdb.name" . }}
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
  # The volumes outlive the release, and they need this password.
  annotations: {helm.sh/resource-policy: keep}
data:
  cluster-secret: {{ dig "data" "cluster-secret" (randAlphaNum 48 | b64enc) $old | quote }}
  root-password: {{ dig "data" "root-password" (randAlphaNum 24 | b64enc) $old | quote }}
{{- end }}
