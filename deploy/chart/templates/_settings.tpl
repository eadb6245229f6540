{{/* What all settings files share. files/prepare.sh fills in each @KLAMM_POD_NAME@ when a pod starts. */}}

{{/* Prints a dictionary as properties. Helm reads all numbers as floats, and would print 604800000 as 6.048e+08. */}}
{{- define "klamm.properties" -}}
{{- range $name, $value := . }}
{{- if kindIs "float64" $value }}
{{- if or (ge $value 9007199254740992.0) (le $value -9007199254740992.0) }}
{{- fail (printf "the value of %s is too large for Helm to keep it exactly; put it in quotes" $name) }}
{{- end }}
{{- $value = toJson $value }}
{{- end }}
{{- if regexMatch "[^\\x00-\\x7f]" (toString $value) }}
{{- fail (printf "the value of %s is not ASCII; take it from a variable or a file, with a config provider" $name) }}
{{- end }}
{{ $name }}={{ toString $value | replace "\\" "\\\\" | replace "\r" "\\r" | replace "\n" "\\n" }}
{{- end }}
{{- end }}

{{/* Takes a list of the chart's own settings, defaults and the user's. The user cannot replace the first. */}}
{{- define "klamm.merged" -}}
{{- $all := deepCopy (index . 1) }}
{{- range $name, $value := last . }}
{{- if hasKey (first $) $name }}
{{- fail (printf "the chart sets %s itself; remove it from the settings" $name) }}
{{- end }}
{{- $_ := set $all $name $value }}
{{- end }}
{{- include "klamm.properties" (first .) }}
{{- include "klamm.properties" $all }}
{{- end }}

{{- define "klamm.providers" -}}
config.providers: env,file,dir
config.providers.env.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.file.class: org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.dir.class: org.apache.kafka.common.config.provider.DirectoryConfigProvider
{{- end }}

{{/* Takes a list of a user and the name under which prepare.sh knows its password. */}}
{{- define "klamm.login" -}}
org.apache.kafka.common.security.scram.ScramLoginModule required username="{{ first . }}" password="@KLAMM_POD_{{ last . }}_PASSWORD@";
{{- end }}

{{/* The way to the brokers, without a login. The service may lead to a node that is down, so nodes are named too. */}}
{{- define "klamm.connection" -}}
{{- $used := include "klamm.used" . | fromJson -}}
bootstrap.servers: {{ include "klamm.host" . }}:{{ $used.kafka }}
{{- range until (min 3 .Values.replicas | int) -}}
,{{ include "klamm.name" $ }}-{{ . }}.{{ include "klamm.domain" $ }}:{{ $used.kafka }}
{{- end }}
security.protocol: {{ $used.protocol }}
{{- if $used.hasTls }}
ssl.truststore.type: PEM
ssl.truststore.location: /etc/klamm/tls/ca.crt
{{- end }}
{{- if $used.hasLogin }}
sasl.mechanism: {{ .Values.auth.mechanism }}
{{- end }}
{{- end }}

{{- define "klamm.client" -}}
{{ include "klamm.connection" . }}
{{- if include "klamm.hasLogin" . }}
sasl.jaas.config: {{ include "klamm.login" (list "admin" "ADMIN") }}
{{- end }}
{{- end }}

{{- define "klamm.client.properties" -}}
{{- include "klamm.properties" (include "klamm.client" . | fromYaml) }}
{{- if .Values.racks.enabled }}
client.rack=@KLAMM_POD_RACK@
{{- end }}
{{- end }}

{{/* The files of a component, as a dictionary in JSON. Takes a list of the root and the component. */}}
{{- define "klamm.files" -}}
{{- $root := first . }}
{{- $names := dict
  "node" (list "broker.properties" (ternary "node.properties" "" (empty (include "klamm.isSeparate" $root))))
  "controller" (list "controller.properties")
  "registry" (list "registry.properties" "registry.users")
  "connect" (list "connect.properties" "connect.users")
  "rest" (list "rest.properties")
  "console" (list "console.properties" "console.variables" "console.masks" "console.oidc")
  "backup" (list "backup.properties")
  "scheduler" list }}
{{- $files := dict }}
{{- range get $names (last .) | compact }}
{{- $_ := set $files . (include (printf "klamm.%s" .) $root | trim) }}
{{- end }}
{{- toJson $files }}
{{- end }}
