{{/* Who may connect to the release's pods. A rule without `from` admits everybody, so each has the release's own pods. */}}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
{{- $release := include "klamm.release" . | fromYaml }}
{{- $own := list (dict "podSelector" (dict "matchLabels" $release)) }}
{{- $nodes := dict "matchLabels" (include "klamm.selector.nodes" . | fromYaml) }}
{{- $sets := include "klamm.listeners" . | fromJsonArray }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "klamm.metadata" (list . "-nodes" "node") | nindent 2 }}
spec:
  podSelector: {{- toYaml $nodes | nindent 4 }}
  policyTypes: [Ingress]
  ingress:
    # Only nodes reach the controllers.
    - from: [{podSelector: {{ toJson $nodes }}}]
    - from: {{- concat $own ($policy.clients | default list) | toYaml | nindent 8 }}
      ports:
        {{- range $sets }}
        - port: {{ .kafka }}
        {{- end }}
    {{- if .Values.external.enabled }}
    # Kubernetes replaces the addresses of clients outside with those of its machines.
    - ports:
        {{- range $sets }}
        - port: {{ .external }}
        {{- end }}
    {{- end }}
---
# This selects all pods of the release, and so closes every port that no rule names.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "klamm.metadata" (list . "" "node") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $release | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from: {{- concat $own ($policy.monitoring | default list) | toYaml | nindent 8 }}
      ports: [{port: 9404}{{ if include "klamm.scrapesConnect" . }}, {port: 8083}{{ end }}]
    - from: {{- concat $own ($policy.clients | default list) | toYaml | nindent 8 }}
      ports: [{port: 8081}, {port: 8082}]
    - from: {{- concat $own ($policy.http | default list) | toYaml | nindent 8 }}
      ports: [{port: 8080}, {port: 8081}, {port: 8082}, {port: 8083}]
{{- end }}
