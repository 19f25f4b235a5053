{{/* The prefix of all object names. */}}
{{- define "bessemer.name" -}}
{{ .Release.Name }}{{ if not (contains "bessemer" .Release.Name) }}-bessemer{{ end }}
{{- end }}

{{/*
The three services, as YAML by component. `hosts` are the pods' DNS names, `addresses` are what
machines connect to, and `external` names the ports that are served there.
*/}}
{{- define "bessemer.components" -}}
{{- $balancer := .Values.network.loadBalancer }}
{{- $nodes := list }}
{{- range .Values.network.nodes }}{{ $nodes = append $nodes .address }}{{ end }}
{{- $conductors := $nodes | default $balancer.conductors }}
{{- $caches := $nodes | default $balancer.imageCaches -}}
api:
  valuesKey: api
  role: member
  {{- include "bessemer.endpoints" (list . "api" (int .Values.api.replicas) 6385) | nindent 2 }}
  addresses: {{ $nodes | default (list $balancer.api) | toJson }}
  ports: {grpc: 6385, rest: 6380, dashboard: 6389, metrics: 9385}
  external: [grpc{{ if .Values.rest.external }}, rest{{ end }}]
  keys: [secret-keys]
conductor:
  valuesKey: conductor
  role: conductor
  {{- include "bessemer.endpoints" (list . "conductor" (len $conductors) 6386) | nindent 2 }}
  addresses: {{ toJson $conductors }}
  ports: {grpc: 6386, boot: 6387, boot-tls: 6388, metrics: 9386}
  external: [grpc, boot, boot-tls]
  keys: [secret-keys, url-key]
image-cache:
  valuesKey: imageCache
  role: image-cache
  {{- include "bessemer.endpoints" (list . "image-cache" (len $caches) 6390) | nindent 2 }}
  addresses: {{ toJson $caches }}
  ports: {grpc: 6390, images: 6391, metrics: 9390}
  external: [images]
  keys: [url-key]
{{- end }}

{{/* Arguments: root, component, number of pods, gRPC port. */}}
{{- define "bessemer.endpoints" -}}
{{- $root := first . }}
{{- $set := printf "%s-%s" (include "bessemer.name" $root) (index . 1) }}
{{- $domain := printf "%s.%s.svc.%s" $set $root.Release.Namespace $root.Values.clusterDomain }}
{{- $hosts := list }}
{{- $urls := list }}
{{- range until (index . 2) }}
  {{- $hosts = append $hosts (printf "%s-%d.%s" $set (add1 .) $domain) }}
  {{- $urls = append $urls (printf "https://%s:%d" (last $hosts) (last $)) }}
{{- end }}
{{- dict "hosts" $hosts "urls" $urls | toYaml }}
{{- end }}

{{/* Arguments: root, component. */}}
{{- define "bessemer.selector" -}}
app.kubernetes.io/name: bessemer
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{/* Arguments: root, component, and the name's suffix if that is not the component. */}}
{{- define "bessemer.metadata" -}}
{{- $root := first . -}}
name: {{ printf "%s-%s" (include "bessemer.name" $root) (last .) | trimSuffix "-" }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "bessemer.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "bessemer.pod" -}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Arguments: root, the component's own tag. */}}
{{- define "bessemer.image" -}}
{{- $image := (first .).Values.image -}}
image: "{{ $image.repository }}:{{ coalesce (last .) $image.tag (first .).Chart.AppVersion }}"
imagePullPolicy: {{ $image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "bessemer.restricted" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The variables with which `bessemer` logs in, given the Secret admin-tls. */}}
{{- define "bessemer.adminLogin" -}}
- name: BESSEMER_API
  value: {{ (include "bessemer.components" . | fromYaml).api.urls | join "," | quote }}
- {name: BESSEMER_CA_FILE, value: /etc/bessemer/secrets/ca.pem}
- {name: BESSEMER_CERTIFICATE_FILE, value: /etc/bessemer/secrets/admin-admin.pem}
- {name: BESSEMER_KEY_FILE, value: /etc/bessemer/secrets/admin-admin-key.pem}
{{- end }}

{{/* Argument: a `storage` value. */}}
{{- define "bessemer.claim" -}}
volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: {{ .size }}}}
      {{- with .className }}
      storageClassName: {{ quote . }}
      {{- end }}
{{- end }}

{{/* An inline TOML value. Helm's toToml would write integers as floats. */}}
{{- define "bessemer.toml" -}}
{{- $items := list }}
{{- if kindIs "map" . }}
  {{- range $key, $value := . }}
    {{- $items = append $items (printf "%q = %s" $key (include "bessemer.toml" $value)) }}
  {{- end }}
  {{- printf "{ %s }" (join ", " $items) }}
{{- else if kindIs "slice" . }}
  {{- range . }}{{ $items = append $items (include "bessemer.toml" .) }}{{ end }}
  {{- printf "[%s]" (join ", " $items) }}
{{- else }}
  {{- toJson . }}
{{- end }}
{{- end }}

{{/* The conductors' volume, or nothing. Kubernetes cannot change that of an existing StatefulSet. */}}
{{- define "bessemer.conductorStorage" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (print (include "bessemer.name" .) "-conductor") }}
{{- if .Values.conductor.storage }}
{{- toYaml .Values.conductor.storage }}
{{- else if kindIs "bool" .Values.conductor.storage }}
{{- else if not $set }}
size: 1Gi
{{- else }}
{{- range $set.spec.volumeClaimTemplates }}
size: {{ quote .spec.resources.requests.storage }}
className: {{ .spec.storageClassName | default "" | quote }}
{{- end }}
{{- end }}
{{- end }}
