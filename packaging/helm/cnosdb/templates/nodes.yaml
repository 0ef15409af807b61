{{- range $set := include "cnosdb.sets" . | fromJsonArray }}
{{- $arguments := list (printf "--advertised-addr=$(POD_NAME).%s:8903" (include "cnosdb.domain" $)) }}
{{- $nodeSelector := deepCopy $.Values.nodeSelector }}
{{- if $.Values.postgres }}
  {{- $arguments = append $arguments "--postgres" }}
{{- end }}
{{- if $.Values.initSql }}
  {{- $arguments = append $arguments "--init-sql=/run/init/init.sql" }}
{{- end }}
{{- if $set.zone }}
  {{- $arguments = append $arguments (printf "--zone=%s" $set.zone) }}
  {{- $_ := set $nodeSelector "topology.kubernetes.io/zone" $set.zone }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set.name }}
  labels: {{- include "cnosdb.labels" $ | nindent 4 }}
spec:
  replicas: {{ $set.replicas }}
  serviceName: {{ include "cnosdb.name" $ }}-nodes
  # No pod gets ready before a majority runs, so they must not wait for each other.
  podManagementPolicy: Parallel
  {{- if $set.zone }}
  # Several StatefulSets would each restart a pod at the same time. Evictions obey the budget instead.
  updateStrategy: {type: OnDelete}
  {{- end }}
  selector:
    matchLabels:
      {{- include "cnosdb.nodeSelector" $ | nindent 6 }}
      cnosdb/set: {{ $set.name }}
  template:
    metadata:
      labels:
        {{- include "cnosdb.nodeSelector" $ | nindent 8 }}
        cnosdb/set: {{ $set.name }}
        {{- include "cnosdb.podLabels" $ | nindent 8 }}
      annotations: {{- include "cnosdb.podAnnotations" $ | nindent 8 }}
    spec:
      {{- include "cnosdb.pod" $ | nindent 6 }}
      {{- with $nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- $nodes := dict "matchLabels" (include "cnosdb.nodeSelector" $ | fromYaml) }}
      {{- $apart := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $nodes) }}
      {{- $affinity := dict "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $apart)) }}
      # The constraints below count only the machines that have both labels, and many have no zone.
      affinity: {{- merge (deepCopy ($.Values.affinity | default dict)) $affinity | toYaml | nindent 8 }}
      topologySpreadConstraints:
        {{- with $.Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {{- toYaml $nodes | nindent 12 }}
        {{- end }}
        {{- end }}
      {{- include "cnosdb.server" (dict "root" $ "arguments" $arguments "resources" $.Values.resources) | nindent 6 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $.Values.persistence.size }}}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "cnosdb.name" . }}
  labels: {{- include "cnosdb.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "cnosdb.nodeSelector" . | nindent 6 }}
