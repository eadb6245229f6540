{{- if .Values.monitoring.podMonitor }}
---
# The operator names the job after this object, so each cluster is one job, as the alerts and the dashboard expect.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "klamm.metadata" (list . "" "node" .Values.monitoring) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "klamm.selector.nodes" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # A pod's address changes at each start, and its name does not.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- if include "klamm.scrapesConnect" . }}
{{- $name := printf "%s-connect" (include "klamm.name" .) }}
{{- $login := .Values.monitoring.connectSecretName }}
{{- $isApiUser := and (not $login) (include "klamm.hasApiUser" (list . "connect")) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "klamm.metadata" (list . "-connect" "connect" .Values.monitoring) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "klamm.selector" (list . "connect") | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      {{- if $login }}
      basicAuth:
        username: {name: {{ quote $login }}, key: username}
        password: {name: {{ quote $login }}, key: password}
      {{- else if $isApiUser }}
      basicAuth:
        username: {name: {{ $name }}-monitor, key: username}
        password: {name: {{ quote .Values.auth.secretName }}, key: api}
      {{- end }}
{{- if $isApiUser }}
---
# The operator reads the user's name from a secret too.
apiVersion: v1
kind: Secret
metadata:
  {{- include "klamm.metadata" (list . "-connect-monitor" "connect") | nindent 2 }}
stringData: {username: api}
{{- end }}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
# The rules cover all Klamm clusters that a Prometheus scrapes, so one release should bring them.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "klamm.metadata" (list . "" "node" .Values.monitoring) | nindent 2 }}
spec: {{- .Files.Get "files/alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "klamm.metadata" (list . "-dashboard" "node" (dict "labels" (dict "grafana_dashboard" "1"))) | nindent 2 }}
data:
  klamm.json: {{ .Files.Get "files/dashboard.json" | quote }}
{{- end }}
