{{/* The schedulers of delayed records: for each topic, clients of the cluster that keep standbys for each other. */}}
{{- $which := list . "scheduler" }}
{{- $values := .Values.scheduler | default dict }}
{{- $replicas := $values.replicas | default 2 | int }}
{{- range $values.topics }}
{{- /* A topic's name may have characters, and a length, that a label and an object's name may not. */}}
{{- $id := sha256sum . | trunc 8 }}
{{- $selector := dict "matchLabels" (set (include "klamm.selector" $which | fromYaml) "klamm/topic" $id) }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "klamm.metadata" (list $ (printf "-scheduler-%s" $id) "scheduler") | nindent 2 }}
spec:
  replicas: {{ $replicas }}
  # An old pod stops only when a new one has restored its state.
  strategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector: {{- toYaml $selector | nindent 4 }}
  template:
    metadata: {{- include "klamm.pod.metadata" (append $which (dict "labels" $selector.matchLabels)) | nindent 6 }}
    spec:
      {{- include "klamm.pod" $which | nindent 6 }}
      {{- include "klamm.prepare" $which | nindent 6 }}
      {{- /* A standby on the same machine would fail together with the active instance. */}}
      {{- $spread := dict "topologyKey" "kubernetes.io/hostname" "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway" "labelSelector" $selector }}
      {{- include "klamm.placement" (append $which (dict "topologySpreadConstraints" (list $spread))) | indent 6 }}
      containers:
        - name: klamm
          command: [klamm, schedule, run, --command-config=/run/klamm/client.properties]
          args:
            - --create
            - --state-dir=/tmp/state
            - "--metrics=[$(POD_IP)]:9404"
            {{- range $values.args }}
            - {{ quote . }}
            {{- end }}
            - "--"
            - {{ quote . }}
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- with $values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 9404}
          startupProbe: {httpGet: {path: /health, port: metrics}, periodSeconds: 2, failureThreshold: 43200}
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 2
          readinessProbe: {httpGet: {path: /ready, port: metrics}}
          {{- include "klamm.container" $which | nindent 10 }}
        {{- include "klamm.sidecars" $which | nindent 8 }}
{{- if gt $replicas 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "klamm.metadata" (list $ (printf "-scheduler-%s" $id) "scheduler") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {{- toYaml $selector | nindent 4 }}
{{- end }}
{{- end }}
{{- if and $values.topics .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "klamm.metadata" (list . "-scheduler" "scheduler" .Values.monitoring) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "klamm.selector" $which | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
{{- end }}
