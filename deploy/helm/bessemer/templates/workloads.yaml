{{- include "bessemer.validate" . }}
{{- $name := include "bessemer.name" . }}
{{- $nodes := .Values.network.nodes }}
{{- range $component, $own := include "bessemer.components" . | fromYaml }}
{{- $this := list $ $component }}
{{- $values := get $.Values $own.valuesKey }}
{{- $storage := $values.storage }}
{{- if eq $component "conductor" }}
{{- $storage = include "bessemer.conductorStorage" $ | fromYaml }}
{{- end }}
{{- $selector := include "bessemer.selector" $this | fromYaml | toJson }}
{{- $files := include "bessemer.configFiles" $this | trim }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "bessemer.metadata" $this | nindent 2 }}
data:
  {{- $files | nindent 2 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "bessemer.metadata" $this | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $selector }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "bessemer.metadata" $this | nindent 2 }}
  {{- if eq $component "api" }}
  annotations:
    bessemer-members: {{ len $own.hosts | quote }}
  {{- end }}
spec:
  serviceName: {{ $name }}-{{ $component }}
  replicas: {{ if and $.Values.maintenance (eq $component "conductor") }}0{{ else }}{{ len $own.hosts }}{{ end }}
  # A pod's number is its member id.
  ordinals: {start: 1}
  # No member is ready without a quorum, so all must start together. See _rollout.tpl for updates.
  podManagementPolicy: Parallel
  # Cluster DNS caches a replaced pod's old address for 30 s. The next pod must run until then.
  minReadySeconds: 35
  {{- if eq $component "api" }}
  # updateStrategy must stay unset: operators patch it to pause a rollout, and Helm would revert that.
  {{- end }}
  selector:
    matchLabels: {{ $selector }}
  template:
    metadata:
      labels: {{ $selector }}
      annotations:
        {{- merge (dict "checksum/config" (sha256sum $files)) ($values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "bessemer.pod" $ | nindent 6 }}
      automountServiceAccountToken: false
      {{- with $values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      affinity:
        {{- with $nodes }}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              {{- range . }}
              - matchFields: [{key: metadata.name, operator: In, values: [{{ quote .name }}]}]
              {{- end }}
        {{- end }}
        podAntiAffinity:
          {{- if eq $values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $selector }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ $selector }}
          {{- end }}
      containers:
        - name: {{ $component }}
          {{- include "bessemer.image" (list $ $values.imageTag) | nindent 10 }}
          {{- include "bessemer.restricted" $ | nindent 10 }}
          {{- if and $.Values.maintenance (eq $component "api") }}
          args: [sleep, infinity]
          {{- else }}
          args:
            - bessemer-{{ $component }}
            - --config=/etc/bessemer/config/$(POD_NUMBER){{ if $nodes }}-$(NODE_NAME){{ end }}.toml
          # Allows half an hour for replaying the log or rebuilding an index.
          startupProbe:
            httpGet: {path: /healthz, port: metrics, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /healthz, port: metrics, scheme: HTTPS}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics, scheme: HTTPS}
            periodSeconds: 3
            timeoutSeconds: 3
          {{- end }}
          env:
            - name: POD_NUMBER
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          ports:
            {{- range $port, $number := $own.ports }}
            - name: {{ $port }}
              containerPort: {{ $number }}
              {{- if and $nodes (has $port $own.external) }}
              hostPort: {{ $number }}
              {{- end }}
            {{- end }}
          resources: {{ toJson $values.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/bessemer/config, readOnly: true}
            - {name: secrets, mountPath: /etc/bessemer/secrets, readOnly: true}
            - {name: data, mountPath: /var/lib/bessemer}
            - {name: tmp, mountPath: /tmp}
            {{- range $values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}-{{ $component }}}
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret: {name: {{ $name }}-{{ $component }}-tls}
              - secret:
                  name: {{ $name }}-keys
                  items:
                    {{- range $own.keys }}
                    - {key: {{ . }}, path: {{ . }}}
                    {{- end }}
              {{- if eq $component "api" }}
              - secret: {name: {{ $name }}-htpasswd}
              {{- end }}
              {{- if and (eq $component "conductor") $.Values.nats.secretName }}
              - secret:
                  name: {{ quote $.Values.nats.secretName }}
                  items:
                    {{- range $setting, $key := $.Values.nats.files }}
                    - {key: {{ quote $key }}, path: nats_{{ $setting }}}
                    {{- end }}
              {{- end }}
              {{- with $.Values.telemetry.otlpCaSecretName }}
              - secret:
                  name: {{ quote . }}
                  items: [{key: ca.crt, path: otlp-ca.pem}]
              {{- end }}
        - {name: tmp, emptyDir: {}}
        {{- if not $storage }}
        - {name: data, emptyDir: {}}
        {{- end }}
        {{- range $values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  {{- with $storage }}
  {{- include "bessemer.claim" . | nindent 2 }}
  {{- end }}
{{- end }}
