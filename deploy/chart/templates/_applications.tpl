{{/* The settings of the cluster's clients: the registry, Connect, the REST proxy, the console and the backup. */}}

{{/* Prints "true" if callers share the user `api`. Takes a list of the root and "registry" or "connect". */}}
{{- define "klamm.hasApiUser" -}}
{{- $values := get (first .).Values (last .) -}}
{{ if and $values.enabled (include "klamm.hasLogin" (first .)) (not $values.rights) }}true{{ end }}
{{- end }}

{{/* Prints "true" if callers log in as themselves. Takes the same list. */}}
{{- define "klamm.hasRights" -}}
{{- $values := get (first .).Values (last .) -}}
{{ if and $values.enabled $values.rights (include "klamm.hasLogin" (first .)) }}true{{ end }}
{{- end }}

{{/* Prints "true" if Prometheus scrapes the workers. With rights on connectors, it needs a user of its own. */}}
{{- define "klamm.scrapesConnect" -}}
{{- $lacksLogin := and (include "klamm.hasRights" (list . "connect")) (not .Values.monitoring.connectSecretName) -}}
{{ if and .Values.monitoring.podMonitor .Values.connect.enabled (not $lacksLogin) }}true{{ end }}
{{- end }}

{{- define "klamm.registry.users" -}}
{{ if include "klamm.hasApiUser" (list . "registry") }}api: @KLAMM_POD_API_PASSWORD@{{ end }}
{{- end }}

{{- define "klamm.connect.users" -}}
{{ if include "klamm.hasApiUser" (list . "connect") }}api: @KLAMM_POD_API_PASSWORD@{{ end }}
{{- end }}

{{/* Defaults for a server whose callers may send tokens. */}}
{{- define "klamm.callers" -}}
{{- if (.Values.auth.oauth).issuer }}
klamm.callers.name.claim: {{ .Values.auth.oauth.nameClaim | default "sub" | quote }}
{{- end }}
{{- end }}

{{- define "klamm.registry.properties" -}}
{{- $own := dict "listeners" "http://@KLAMM_POD_ANY@:8081" "host.name" "@KLAMM_POD_IP@" }}
{{- range $name, $value := include "klamm.client" . | fromYaml }}
{{- $_ := set $own (printf "kafkastore.%s" $name) $value }}
{{- end }}
{{- /* The registry may start before all brokers have, and would then give its topic too few replicas. */}}
{{- $defaults := dict "kafkastore.topic.replication.factor" (min 3 .Values.replicas) }}
{{- if include "klamm.hasRights" (list . "registry") }}
{{- $_ := set $own "klamm.authorization" "acls" }}
{{- $defaults = merge $defaults (include "klamm.callers" . | fromYaml) }}
{{- else if include "klamm.hasApiUser" (list . "registry") }}
{{- $own = merge $own (dict "authentication.method" "BASIC" "authentication.roles" "**") }}
{{- $_ := set $own "klamm.authentication.file" "/run/klamm/registry.users" }}
{{- end }}
{{- include "klamm.merged" (list $own $defaults .Values.registry.settings) }}
{{- end }}

{{- define "klamm.connect.properties" -}}
{{- $own := dict "listeners" "http://@KLAMM_POD_ANY@:8083" "rest.advertised.host.name" "@KLAMM_POD_IP@" }}
{{- $defaults := include "klamm.providers" . | fromYaml }}
{{- if include "klamm.hasRights" (list . "connect") }}
{{- $_ := set $own "klamm.authorization" "acls" }}
{{- $defaults = merge $defaults (include "klamm.callers" . | fromYaml) }}
{{- else if include "klamm.hasApiUser" (list . "connect") }}
{{- $_ := set $own "klamm.rest.credentials.file" "/run/klamm/connect.users" }}
{{- end }}
{{- range list "config" "offset" "status" }}
{{- $_ := set $defaults (printf "%s.storage.replication.factor" .) (min 3 $.Values.replicas) }}
{{- end }}
{{- if .Values.racks.enabled }}
{{- $_ := set $defaults "consumer.client.rack" "@KLAMM_POD_RACK@" }}
{{- end }}
{{- include "klamm.merged" (list $own $defaults .Values.connect.settings) }}
{{- end }}

{{/* The proxy has no login of its own for the brokers: its callers send theirs. */}}
{{- define "klamm.rest.properties" -}}
{{- $own := dict "listeners" "http://@KLAMM_POD_ANY@:8082" }}
{{- range $name, $value := include "klamm.connection" . | fromYaml }}
{{- $_ := set $own (ternary $name (printf "client.%s" $name) (eq $name "bootstrap.servers")) $value }}
{{- end }}
{{- $defaults := include "klamm.callers" . | fromYaml }}
{{- if .Values.registry.enabled }}
{{- $login := ternary "" "api:@KLAMM_POD_API_PASSWORD_IN_URL@@" (empty (include "klamm.hasApiUser" (list . "registry"))) }}
{{- $_ := set $defaults "schema.registry.url" (printf "http://%s%s-registry:8081" $login (include "klamm.name" .)) }}
{{- end }}
{{- /* A consumer lives in one proxy, so its URL has to name that pod. */}}
{{- if gt (int .Values.rest.replicas) 1 }}
{{- $_ := set $defaults "advertised.listeners" "http://@KLAMM_POD_IP@:8082" }}
{{- end }}
{{- if .Values.racks.enabled }}
{{- $_ := set $defaults "consumer.client.rack" "@KLAMM_POD_RACK@" }}
{{- end }}
{{- include "klamm.merged" (list $own $defaults (.Values.rest.settings | default dict)) }}
{{- end }}

{{- define "klamm.backup.properties" -}}
{{- include "klamm.properties" .Values.backup.store }}
{{- end }}

{{- define "klamm.console.properties" -}}
{{- include "klamm.properties" (include "klamm.connection" . | fromYaml) }}
{{- end }}

{{- define "klamm.console.variables" -}}
address='@KLAMM_POD_ANY@:8080'
{{- range list (list "registry" "KLAMM_REGISTRY" 8081) (list "connect" "KLAMM_CONNECT_URL" 8083) }}
{{- $component := first . }}
{{- if (get $.Values $component).enabled }}
{{- $login := ternary "" "api:@KLAMM_POD_API_PASSWORD_IN_URL@@" (empty (include "klamm.hasApiUser" (list $ $component))) }}
export {{ index . 1 }}='http://{{ $login }}{{ include "klamm.name" $ }}-{{ $component }}:{{ last . }}'
{{- end }}
{{- end }}
{{- end }}

{{/* Go escapes letters outside of ASCII as a properties file does. */}}
{{- define "klamm.console.masks" -}}
{{- range $rule, $parts := .Values.console.masks }}
{{- range $part, $items := $parts }}
{{ $rule }}.{{ $part }}={{ join ", " $items | printf "%+q" | trimPrefix "\"" | trimSuffix "\"" }}
{{- end }}
{{- end }}
{{- end }}

{{/* Empty without single sign-on. */}}
{{- define "klamm.console.oidc" -}}
{{- $oidc := .Values.console.oidc | default dict }}
{{- if and $oidc.clientId (include "klamm.hasLogin" .) }}
{{- $oauth := .Values.auth.oauth | default dict }}
{{- $defaults := dict "issuer.url" $oauth.issuer "name.claim" ($oauth.nameClaim | default "sub") }}
{{- if $oidc.secretName }}
{{- $_ := set $defaults "client.secret" "${dir:/etc/klamm/oidc:client-secret}" }}
{{- end }}
{{- if gt (int .Values.console.replicas) 1 }}
{{- $_ := set $defaults "session.secret" "${dir:/etc/klamm/oidc:session-secret}" }}
{{- end }}
{{- if $oauth.caSecretName }}
{{- $_ := set $defaults "truststore.location" "/etc/klamm/provider/ca.crt" }}
{{- end }}
{{- include "klamm.properties" (include "klamm.providers" . | fromYaml) }}
{{- range include "klamm.merged" (list (dict "client.id" $oidc.clientId) $defaults ($oidc.settings | default dict)) | splitList "\n" | compact }}
klamm.console.oidc.{{ . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "klamm.console.args" -}}
{{- $values := .Values.console }}
{{- $name := printf "%s-console" (include "klamm.name" .) }}
{{- $service := printf "%s.%s" $name .Release.Namespace -}}
- --command-config=/run/klamm/console.properties
{{- range concat (list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain)) $values.hosts }}
- {{ printf "--host=%s" . | quote }}
{{- end }}
{{- if $values.readOnly }}
- --read-only
{{- end }}
{{- with $values.publicUrl }}
- {{ printf "--public-url=%s" . | quote }}
{{- end }}
{{- if $values.masks }}
- --masks=/run/klamm/console.masks
{{- end }}
{{- if include "klamm.console.oidc" . }}
- --oidc=/run/klamm/console.oidc
{{- else if or (include "klamm.hasRights" (list . "registry")) (include "klamm.hasRights" (list . "connect")) }}
- --pass-password
{{- end }}
{{- range $values.args }}
- {{ quote . }}
{{- end }}
{{- end }}
