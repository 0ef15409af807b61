{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "cnosdb.name" . }}
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "cnosdb.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: rpc}]
      from:
        - podSelector:
            matchLabels: {{- include "cnosdb.selector" . | nindent 14 }}
    - ports: [{port: postgresql}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: cnosdb-retire
              app.kubernetes.io/instance: {{ .Release.Name | quote }}
    - ports: [{port: postgresql}, {port: http}]
      from: {{ toJson .Values.networkPolicy.clients }}
    - ports: [{port: status}]
      from: {{ toJson .Values.networkPolicy.monitoring }}
{{- end }}
