apiVersion: v1
kind: Service
metadata:
  name: {{ include "cnosdb.name" . }}
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "cnosdb.selector" . | nindent 4 }}
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
    - {name: http, port: 8902, targetPort: http}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "cnosdb.name" . }}-nodes
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "cnosdb.nodeSelector" . | nindent 4 }}
  ports:
    - {name: rpc, port: 8903, targetPort: rpc}
    - {name: status, port: 8904, targetPort: status}
