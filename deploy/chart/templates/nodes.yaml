{{/* The StatefulSet of the brokers, and that of separate controllers. */}}
{{- $counts := dict "node" (int .Values.replicas) }}
{{- if include "klamm.isSeparate" . }}
{{- $_ := set $counts "controller" (include "klamm.controllers" . | int) }}
{{- end }}
{{- range $component, $count := $counts }}
{{- $which := list $ $component }}
{{- $values := include "klamm.values" $which | fromJson }}
{{- $suffix := ternary "" "-controller" (eq $component "node") }}
{{- $selector := dict "matchLabels" (include "klamm.selector" $which | fromYaml) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "klamm.metadata" (list $ $suffix $component) | nindent 2 }}
spec:
  serviceName: {{ include "klamm.name" $ }}-nodes
  replicas: {{ $count }}
  # No node gets ready without a majority of the controllers, so all start at once. Updates still go one by one.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int $values.minReadySeconds }}
  selector: {{- toYaml $selector | nindent 4 }}
  template:
    metadata:
      {{- $scraping := dict "prometheus.io/scrape" "true" "prometheus.io/port" "9404" }}
      {{- $further := dict "labels" (include "klamm.selector.nodes" $ | fromYaml) "annotations" $scraping }}
      {{- include "klamm.pod.metadata" (append $which $further) | nindent 6 }}
    spec:
      {{- include "klamm.pod" $which | nindent 6 }}
      {{- include "klamm.prepare" $which | nindent 6 }}
      terminationGracePeriodSeconds: {{ int $values.terminationGracePeriodSeconds }}
      containers:
        - name: klamm
          command: [klamm, start, --config, /run/klamm/node.properties]
          {{- with $values.env }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            {{- range include "klamm.listeners" $ | fromJsonArray }}
            - {name: controller{{ .suffix }}, containerPort: {{ .controller }}}
            {{- if eq $component "node" }}
            - {name: kafka{{ .suffix }}, containerPort: {{ .kafka }}}
            {{- if $values.external.enabled }}
            - {name: external{{ .suffix }}, containerPort: {{ .external }}}
            {{- end }}
            {{- end }}
            {{- end }}
            - {name: metrics, containerPort: 9404}
          # A node answers only after it has read its partitions, and a restart would begin that again. It has a day.
          startupProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 43200
          # /health does not depend on the other nodes, and passes as long as one disk is good.
          # A frozen process ignores SIGTERM, so the pod's grace period would only make its clients wait longer.
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 5
            terminationGracePeriodSeconds: 2
          # /in-sync fails until the node is back in its ISRs, which holds a rolling update and evictions back.
          readinessProbe:
            httpGet: {path: /in-sync, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # Kubernetes stops the first pod without a look at the others. The node waits for them, for half of its grace.
          {{- $mayStop := printf "klamm broker may-stop --wait %ds --command-config /run/klamm/client.properties" (div (int $values.terminationGracePeriodSeconds) 2) }}
          lifecycle:
            preStop:
              exec:
                command: [bash, -c, {{ printf "%s \"$(sed -n 's/^node.id *= *//p' /run/klamm/node.properties)\"" $mayStop | quote }}]
          {{- include "klamm.container" $which | nindent 10 }}
        {{- include "klamm.sidecars" $which | nindent 8 }}
      {{- $apart := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector) }}
      {{- $placement := dict "affinity" (dict "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $apart))) }}
      {{- if $values.racks.enabled }}
      {{- $spread := dict "topologyKey" "topology.kubernetes.io/zone" "maxSkew" 1 "whenUnsatisfiable" "DoNotSchedule" "labelSelector" $selector }}
      {{- $_ := set $placement "topologySpreadConstraints" (list $spread) }}
      {{- end }}
      {{- include "klamm.placement" (append $which $placement) | indent 6 }}
  volumeClaimTemplates:
    {{- $storage := $values.storage | default dict }}
    {{- range $index, $disk := prepend ($storage.extraDisks | default list) $storage }}
    - metadata:
        name: {{ ternary "data" (printf "disk%d" (add1 $index)) (eq $index 0) }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $disk.className | default $.Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ $disk.size | default $.Values.storage.size | quote }}}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "klamm.metadata" (list $ $suffix $component) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {{- toYaml $selector | nindent 4 }}
{{- end }}
