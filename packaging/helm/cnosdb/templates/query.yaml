{{- if .Values.query.replicas }}
{{- $scales := gt (int .Values.query.maxReplicas) (int .Values.query.replicas) }}
{{- $arguments := list "--roles=query" "--advertised-addr=$(POD_IP):8903" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "cnosdb.name" . }}-query
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
spec:
  {{- if not $scales }}
  replicas: {{ .Values.query.replicas }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "cnosdb.selector" . | nindent 6 }}
      app.kubernetes.io/component: query
  template:
    metadata:
      labels:
        {{- include "cnosdb.selector" . | nindent 8 }}
        app.kubernetes.io/component: query
        {{- include "cnosdb.podLabels" . | nindent 8 }}
      annotations: {{- include "cnosdb.podAnnotations" . | nindent 8 }}
    spec:
      {{- include "cnosdb.pod" . | nindent 6 }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "cnosdb.server" (dict "root" . "arguments" $arguments "resources" .Values.query.resources) | nindent 6 }}
        - {name: data, emptyDir: {}}
{{- if $scales }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "cnosdb.name" . }}-query
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ include "cnosdb.name" . }}-query}
  minReplicas: {{ .Values.query.replicas }}
  maxReplicas: {{ .Values.query.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .Values.query.targetCpuPercent }}}
{{- end }}
{{- end }}
