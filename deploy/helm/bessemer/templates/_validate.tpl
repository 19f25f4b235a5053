{{/* The rules that values.schema.json cannot express with a clear message. */}}
{{- define "bessemer.validate" -}}
{{- $name := include "bessemer.name" . }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,38}$" $name) }}
  {{- fail (printf "the release name gives the prefix %s, which must start with a letter and have at most 39 letters, digits and hyphens" $name) }}
{{- end }}
{{- if not .Values.image.repository }}
  {{- fail "image.repository is required: build the image with deploy/container/build, and push it to your registry" }}
{{- end }}
{{- include "bessemer.validate.network" .Values }}
{{- include "bessemer.validate.dnsmasq" .Values.dnsmasq }}

{{- with .Values.timing }}
  {{- if lt (int .electionTimeoutMilliseconds) (mul 6 .heartbeatMilliseconds) }}
    {{- fail "timing.electionTimeoutMilliseconds must be at least six times timing.heartbeatMilliseconds" }}
  {{- else if lt (int .conductorLeaseMilliseconds) (mul 2 .electionTimeoutMilliseconds) }}
    {{- fail "timing.conductorLeaseMilliseconds must be at least twice timing.electionTimeoutMilliseconds" }}
  {{- end }}
{{- end }}

{{- with .Values.nats }}
  {{- if contains "@" .url }}
    {{- fail "nats.url must not hold a login, because it is stored in a ConfigMap; use nats.secretName" }}
  {{- else if ne (empty .secretName) (empty .files) }}
    {{- fail "nats.secretName and nats.files must be set together" }}
  {{- else if ne (empty .username) (empty (.files).password_file) }}
    {{- fail "nats.username and nats.files.password_file must be set together" }}
  {{- else if and .secretName (not .url) }}
    {{- fail "nats.secretName needs nats.url" }}
  {{- end }}
{{- end }}
{{- if and .Values.telemetry.otlpCaSecretName (not (hasPrefix "https://" .Values.telemetry.otlpEndpoint)) }}
  {{- fail "telemetry.otlpCaSecretName needs an https:// telemetry.otlpEndpoint" }}
{{- end }}

{{- /* The annotation, unlike spec.replicas, is not changed by `kubectl scale`. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (print $name "-api") }}
  {{- $old := dig "metadata" "annotations" "bessemer-members" .spec.replicas . | int }}
  {{- $new := int $.Values.api.replicas }}
  {{- $change := printf "%d-to-%d" $old $new }}
  {{- if and (ne $old $new) (ne $change $.Values.api.confirmResize) }}
    {{- fail (printf "api.replicas does not change Raft's membership, and stopping voters can lose the quorum. Follow 'Change the number of API pods' in docs/guides/kubernetes.md, and set api.confirmResize=%s" $change) }}
  {{- end }}
  {{- include "bessemer.validate.quorum" (list $ . (min $old $new)) }}
{{- end }}

{{- /* Kubernetes would refuse this change too, but only after Helm has applied the others. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (print $name "-conductor") }}
  {{- if ne (empty .spec.volumeClaimTemplates) (include "bessemer.conductorStorage" $ | fromYaml | empty) }}
    {{- fail (printf "conductor.storage cannot be added to or removed from an existing StatefulSet, so nothing was changed. Stop the conductors, and repeat the upgrade:\n\n  kubectl -n %s delete statefulset %s --cascade=foreground" .metadata.namespace .metadata.name) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "bessemer.validate.network" -}}
{{- $balancer := .network.loadBalancer }}
{{- $used := list }}
{{- if .network.nodes }}
  {{- range $key, $value := $balancer }}
    {{- if $value }}{{ fail (printf "network.nodes and network.loadBalancer.%s exclude each other" $key) }}{{ end }}
  {{- end }}
  {{- if lt (len .network.nodes) (int .api.replicas) }}
    {{- fail "network.nodes needs at least as many nodes as api.replicas" }}
  {{- end }}
  {{- range .network.nodes }}{{ $used = concat $used (list .name .address | uniq) }}{{ end }}
{{- else }}
  {{- range list "api" "conductors" "imageCaches" }}
    {{- if not (get $balancer .) }}
      {{- fail (printf "machines must reach the site: set network.loadBalancer.%s, or network.nodes" .) }}
    {{- end }}
  {{- end }}
  {{- $used = concat (list $balancer.api) $balancer.conductors $balancer.imageCaches }}
{{- end }}
{{- range $index, $item := $used }}
  {{- if has $item (slice $used 0 $index) }}{{ fail (printf "network: %s is used twice" $item) }}{{ end }}
{{- end }}
{{- end }}

{{- define "bessemer.validate.dnsmasq" -}}
{{- $ranges := list }}
{{- $nodes := list }}
{{- range $server := .servers }}
  {{- if has .node $nodes }}{{ fail (printf "dnsmasq.servers: node %s is used twice" .node) }}{{ end }}
  {{- $nodes = append $nodes .node }}
  {{- if ne .range "proxy" }}
    {{- $first := splitList "," .range | first | include "bessemer.addressNumber" | int64 }}
    {{- $last := splitList "," .range | last | include "bessemer.addressNumber" | int64 }}
    {{- if gt $first $last }}{{ fail (printf "dnsmasq.servers: the range %s is reversed" .range) }}{{ end }}
    {{- range $ranges }}
      {{- if and (le $first (last .)) (ge $last (first .)) }}
        {{- fail (printf "dnsmasq.servers: the range %s overlaps another; servers do not share leases" $server.range) }}
      {{- end }}
    {{- end }}
    {{- $ranges = append $ranges (list $first $last) }}
  {{- end }}
{{- end }}
{{- if and (or .router .dns) (not $ranges) }}
  {{- fail "dnsmasq.router and dnsmasq.dns need a server with an address range" }}
{{- end }}
{{- end }}

{{- define "bessemer.addressNumber" -}}
{{- $number := 0 }}
{{- range splitList "." . }}
  {{- if gt (atoi .) 255 }}{{ fail (printf "dnsmasq.servers: %s is not an IPv4 address" $) }}{{ end }}
  {{- $number = add (mul $number 256) (atoi .) }}
{{- end }}
{{- $number }}
{{- end }}
