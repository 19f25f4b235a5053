{{/*
The configuration files of a component, as the data of a ConfigMap. Arguments: root, component.
There is one for each pod. With host ports, the advertised address depends on where the pod is
scheduled, so there is one for each pod and node.
*/}}
{{- define "bessemer.configFiles" -}}
{{- $root := first . }}
{{- $component := last . }}
{{- $all := include "bessemer.components" $root | fromYaml }}
{{- $own := get $all $component }}
{{- $values := get $root.Values $own.valuesKey }}
{{- range $index, $_ := $own.hosts }}
  {{- $number := add1 $index }}
  {{- $places := dict }}
  {{- range $root.Values.network.nodes }}
    {{- $_ := set $places (printf "%d-%s" $number .name) .address }}
  {{- else }}
    {{- $_ := set $places (toString $number) (index $own.addresses (mod $index (len $own.addresses))) }}
  {{- end }}
  {{- range $file, $address := $places }}
    {{- $pod := dict "Values" $root.Values "root" $root "all" $all "own" $own "number" $number "address" $address }}
    {{- $managed := include (print "bessemer.config." $component) $pod | fromYaml }}
    {{- $extra := $values.config | default dict | deepCopy }}
    {{- include "bessemer.refuseOverrides" (list $managed $extra (print $own.valuesKey ".config")) }}
{{ $file }}.toml: |
    {{- range $key, $value := mergeOverwrite $extra $managed }}
  {{ $key }} = {{ include "bessemer.toml" $value }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Arguments: the chart's table, the user's table, its path in the values. */}}
{{- define "bessemer.refuseOverrides" -}}
{{- range $key, $value := index . 1 }}
  {{- $path := printf "%s.%s" (last $) $key }}
  {{- $managed := get (first $) $key }}
  {{- if and (kindIs "map" $managed) (kindIs "map" $value) }}
    {{- include "bessemer.refuseOverrides" (list $managed $value $path) }}
  {{- else if hasKey (first $) $key }}
    {{- fail (printf "%s is set by the chart and cannot be overridden" $path) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The name in a pod's certificate. Arguments: role, pod number. */}}
{{- define "bessemer.identity" -}}
{{ if ne (first .) "member" }}{{ first . }}-{{ end }}{{ last . }}
{{- end }}

{{- define "bessemer.config.common" -}}
{{- $stem := printf "%s-%s" .own.role (include "bessemer.identity" (list .own.role .number)) -}}
metrics_listen: 0.0.0.0:{{ .own.ports.metrics }}
tls:
  certificate_file: /etc/bessemer/secrets/{{ $stem }}.pem
  key_file: /etc/bessemer/secrets/{{ $stem }}-key.pem
  ca_file: /etc/bessemer/secrets/ca.pem
{{- with .Values.clusterId }}
cluster_id: {{ quote . }}
{{- end }}
{{- with .Values.telemetry.otlpEndpoint }}
telemetry:
  otlp_endpoint: {{ quote . }}
  {{- if $.Values.telemetry.otlpCaSecretName }}
  otlp_ca_file: /etc/bessemer/secrets/otlp-ca.pem
  {{- end }}
{{- end }}
{{- end }}

{{- define "bessemer.config.api" -}}
{{ include "bessemer.config.common" . }}
member_id: {{ .number }}
members:
  {{- range $index, $host := .own.hosts }}
  - {id: {{ add1 $index }}, address: "{{ $host }}:6385"}
  {{- end }}
data_dir: /var/lib/bessemer/api
listen: 0.0.0.0:6385
rest_listen: 0.0.0.0:6380
dashboard_listen: 0.0.0.0:6389
{{- $config := .Values.api.config | default dict }}
{{- if and (not $config.rest_keystone) (eq ($config.rest_auth_strategy | default "http_basic") "http_basic") }}
rest_htpasswd_file: /etc/bessemer/secrets/htpasswd
{{- end }}
{{- if and .Values.rest.external (not $config.rest_public_endpoint) }}
# ironic-python-agent gets this URL.
rest_public_endpoint: https://{{ .address }}:6380
{{- end }}
secret_keys_file: /etc/bessemer/secrets/secret-keys
image_caches: {{ toJson (get .all "image-cache").urls }}
conductor_lease_milliseconds: {{ int .Values.timing.conductorLeaseMilliseconds }}
raft:
  heartbeat_milliseconds: {{ int .Values.timing.heartbeatMilliseconds }}
  election_timeout_milliseconds: {{ int .Values.timing.electionTimeoutMilliseconds }}
{{- end }}

{{- define "bessemer.config.conductor" -}}
{{ include "bessemer.config.common" . }}
id: {{ include "bessemer.identity" (list .own.role .number) }}
api_urls: {{ toJson .all.api.urls }}
image_caches: {{ toJson (get .all "image-cache").urls }}
listen: 0.0.0.0:6386
advertised_address: https://{{ .address }}:6386
secret_keys_file: /etc/bessemer/secrets/secret-keys
signed_urls:
  key_file: /etc/bessemer/secrets/url-key
http:
  listen: 0.0.0.0:6387
  advertised_url: http://{{ .address }}:6387
  # BMCs and firmware do not trust the site's authority.
  insecure: true
  ramdisk_dir: {{ quote .Values.conductor.ramdiskDir }}
  ramdisk_api_urls:
    {{- range .all.api.addresses }}
    - https://{{ . }}:6385
    {{- end }}
  https:
    listen: 0.0.0.0:6388
    advertised_url: https://{{ .address }}:6388
{{- if and (include "bessemer.conductorStorage" .root | fromYaml) (not ((.Values.conductor.config).logs).dir) }}
logs:
  dir: /var/lib/bessemer/operation-logs
{{- end }}
{{- if .Values.nats.url }}
nats:
  url: {{ quote .Values.nats.url }}
  replicas: {{ .Values.nats.replicas }}
  {{- with .Values.nats.username }}
  username: {{ quote . }}
  {{- end }}
  {{- range $setting, $_ := .Values.nats.files }}
  {{ $setting }}: /etc/bessemer/secrets/nats_{{ $setting }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "bessemer.config.image-cache" -}}
{{ include "bessemer.config.common" . }}
data_dir: /var/lib/bessemer/image-cache
grpc_listen: 0.0.0.0:6390
http_listen: 0.0.0.0:6391
advertised_url: https://{{ .address }}:6391
url_key_files: [/etc/bessemer/secrets/url-key]
peers: {{ without .own.urls (index .own.urls (sub .number 1)) | toJson }}
{{- if not (hasKey (.Values.imageCache.config | default dict) "cache_limit_bytes") }}
{{- $size := .Values.imageCache.storage.size }}
{{- $bytes := mul (regexFind "[0-9]+" $size) (hasSuffix "Ti" $size | ternary 1024 1) 1024 1024 1024 }}
cache_limit_bytes: {{ div (mul $bytes 60) 100 }}
{{- end }}
{{- end }}
