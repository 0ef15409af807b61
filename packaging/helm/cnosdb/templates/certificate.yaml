{{- if and .Values.tls.issuerRef (not .Values.tls.existingSecret) }}
{{- $name := include "cnosdb.name" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $own := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
spec:
  secretName: {{ include "cnosdb.tlsSecret" . }}
  issuerRef: {{- toYaml .Values.tls.issuerRef | nindent 4 }}
  dnsNames: {{- concat $own .Values.tls.dnsNames | toYaml | nindent 4 }}
{{- end }}
