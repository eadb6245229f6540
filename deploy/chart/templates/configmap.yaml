{{- $stored := (lookup "v1" "ConfigMap" .Release.Namespace (include "klamm.name" .)).data | default dict }}
{{- $random := printf "%sA" (randAlphaNum 21) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "klamm.metadata" (list . "" "node") | nindent 2 }}
  annotations:
    # The volumes outlive the release, and a new one on them needs the same cluster id and quorum.
    helm.sh/resource-policy: keep
data:
  cluster-id: {{ .Values.clusterId | default (get $stored "cluster-id") | default $random | quote }}
  replicas: {{ int .Values.replicas | quote }}
  controllers: {{ include "klamm.controllers" . | quote }}
  security: {{ include "klamm.security" . | quote }}
  prepare.sh: |
    {{- .Files.Get "files/prepare.sh" | nindent 4 }}
  client.properties: |
    {{- include "klamm.properties" (include "klamm.client" . | fromYaml) | trim | nindent 4 }}
  {{- range list "node" "registry" "connect" "console" "backup" }}
  {{- if dig . "enabled" true $.Values.AsMap }}
  {{ . }}.properties: |
    {{- include (printf "klamm.%s.properties" .) $ | trim | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- if .Values.console.enabled }}
  console.variables: |
    {{- include "klamm.console.variables" . | nindent 4 }}
  {{- end }}
