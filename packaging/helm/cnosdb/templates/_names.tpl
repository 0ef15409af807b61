{{/* Names and labels that several objects share. */}}

{{- define "cnosdb.name" -}}
{{- contains "cnosdb" .Release.Name | ternary .Release.Name (printf "%s-cnosdb" .Release.Name) -}}
{{- end }}

{{/* Selects the pods that serve clients. */}}
{{- define "cnosdb.selector" -}}
app.kubernetes.io/name: cnosdb
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects those among them that keep data. */}}
{{- define "cnosdb.nodeSelector" -}}
{{ include "cnosdb.selector" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "cnosdb.labels" -}}
{{ include "cnosdb.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "cnosdb.secret" -}}
{{- .Values.existingSecret | default (include "cnosdb.name" .) -}}
{{- end }}

{{/* Empty without a certificate. */}}
{{- define "cnosdb.tlsSecret" -}}
{{- if .Values.tls.existingSecret }}{{ .Values.tls.existingSecret }}
{{- else if .Values.tls.issuerRef }}{{ include "cnosdb.name" . }}-tls
{{- end -}}
{{- end }}

{{/* What follows a pod's name in its DNS name. */}}
{{- define "cnosdb.domain" -}}
{{ include "cnosdb.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The StatefulSets as a JSON list of {name, zone, replicas}. Pods are dealt to the zones in turn. */}}
{{- define "cnosdb.sets" -}}
{{- $zones := .Values.zones | default (list "") }}
{{- $sets := list }}
{{- range $index, $zone := $zones }}
  {{- $name := list (include "cnosdb.name" $) $zone | compact | join "-" }}
  {{- if gt (len $name) 52 }}
    {{- fail (printf "the name %s has more than 52 characters: choose a shorter release name" $name) }}
  {{- end }}
  {{- $replicas := div (sub (add $.Values.replicas (len $zones)) (add1 $index)) (len $zones) }}
  {{- $sets = append $sets (dict "name" $name "zone" $zone "replicas" $replicas) }}
{{- end }}
{{- toJson $sets }}
{{- end }}

{{/* The addresses of the first three pods. They found the cluster, and all others join through them. */}}
{{- define "cnosdb.seeds" -}}
{{- $sets := include "cnosdb.sets" . | fromJsonArray }}
{{- $seeds := list }}
{{- range $number := until (int (min 3 .Values.replicas)) }}
  {{- $set := index $sets (mod $number (len $sets)) }}
  {{- $seeds = append $seeds (printf "%s-%d.%s:8903" $set.name (div $number (len $sets)) (include "cnosdb.domain" $)) }}
{{- end }}
{{- join "," $seeds }}
{{- end }}
