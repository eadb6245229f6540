{{/* The registry, Connect, the REST proxy and the console: clients of the cluster that serve HTTP, without a volume. */}}
{{- range $component, $port := dict "registry" 8081 "rest" 8082 "connect" 8083 "console" 8080 }}
{{- $which := list $ $component }}
{{- $values := include "klamm.values" $which | fromJson }}
{{- $suffix := printf "-%s" $component }}
{{- if $values.enabled }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "klamm.metadata" (list $ $suffix $component) | nindent 2 }}
spec:
  replicas: {{ int ($values.replicas | default 1) }}
  selector:
    matchLabels: {{- include "klamm.selector" $which | nindent 6 }}
  template:
    metadata: {{- include "klamm.pod.metadata" $which | nindent 6 }}
    spec:
      {{- include "klamm.pod" $which | nindent 6 }}
      {{- include "klamm.prepare" $which | nindent 6 }}
      containers:
        - name: klamm
          {{- if eq $component "connect" }}
          command: [klamm, connect, --config, /run/klamm/connect.properties, --command-config, /run/klamm/client.properties]
          {{- else if eq $component "console" }}
          # The URLs may hold a password, so they come from a file.
          command: [bash, -c, 'source /run/klamm/console.variables && exec klamm console --listen "$address" "$@"', bash]
          args: {{- include "klamm.console.args" $ | nindent 12 }}
          {{- else }}
          command: [klamm, {{ $component }}, --config, /run/klamm/{{ $component }}.properties]
          {{- end }}
          {{- with $values.env }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: http, containerPort: {{ $port }}}
          # A server may open its port only after it has reached the brokers and read its topics. It has a day.
          startupProbe:
            tcpSocket: {port: http}
            periodSeconds: 2
            failureThreshold: 43200
          # Any HTTP response counts: the paths may ask for a login, and a restart does not help if the brokers are down.
          # A connection alone proves nothing, because the kernel accepts it for a frozen process too.
          livenessProbe:
            exec:
              command:
                - bash
                - -c
                - exec 3<>/dev/tcp/localhost/{{ $port }} && printf 'GET /liveness HTTP/1.0\r\n\r\n' >&3 && read -r -u 3
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 2
          # The paths may ask for a login.
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 2
          {{- include "klamm.container" $which | nindent 10 }}
        {{- include "klamm.sidecars" $which | nindent 8 }}
      {{- include "klamm.placement" $which | indent 6 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "klamm.metadata" (list $ $suffix $component ($values.service | default dict)) | nindent 2 }}
spec:
  selector: {{- include "klamm.selector" $which | nindent 4 }}
  ports:
    - {name: http, port: {{ $port }}, targetPort: http}
{{- end }}
{{- end }}
{{- if and .Values.console.enabled (.Values.console.ingress).enabled }}
{{- $ingress := .Values.console.ingress }}
{{- $url := required "console.ingress needs console.publicUrl" .Values.console.publicUrl | urlParse }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "klamm.metadata" (list . "-console" "console" $ingress) | nindent 2 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  {{- with $ingress.tlsSecretName }}
  tls: [{hosts: [{{ $url.hostname | quote }}], secretName: {{ . | quote }}}]
  {{- end }}
  rules:
    - host: {{ $url.hostname | quote }}
      http:
        paths:
          - path: {{ $url.path | default "/" | quote }}
            pathType: Prefix
            backend: {service: {name: {{ include "klamm.name" . }}-console, port: {name: http}}}
{{- end }}
