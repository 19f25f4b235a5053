{{/* Arguments: the value `dnsmasq`, one of its servers, a conductor's address. */}}
{{- define "bessemer.dnsmasqConfig" -}}
{{- $values := first . }}
{{- $server := index . 1 }}
{{- $conductor := printf "http://%s:6387/v1" (last .) }}
{{- /* By client architecture (RFC 4578). */}}
{{- $loaders := dict "0" "undionly.kpxe" "7" "snponly.efi" "9" "snponly.efi" "11" "ipxe-arm64.efi" -}}
port=0
listen-address={{ $server.address }}
bind-interfaces
dhcp-leasefile=/var/lib/bessemer/leases
enable-tftp
tftp-root=/usr/lib/ipxe
dhcp-userclass=set:ipxe,iPXE
{{- if eq $server.range "proxy" }}
dhcp-range={{ $server.address }},proxy
dhcp-pxe-vendor=PXEClient,HTTPClient
  {{- range $architecture, $file := $loaders }}
pxe-service=tag:!ipxe,{{ $architecture }},"Bessemer",{{ $file }}
pxe-service=tag:ipxe,{{ $architecture }},"Bessemer",{{ $conductor }}/boot.ipxe
  {{- end }}
{{- else }}
dhcp-range={{ $server.range }},12h
dhcp-option=option:router{{ with $values.router }},{{ . }}{{ end }}
  {{- with $values.dns }}
dhcp-option=option:dns-server,{{ join "," . }}
  {{- end }}
  {{- range $architecture, $file := $loaders }}
dhcp-match=set:arch{{ $architecture }},option:client-arch,{{ $architecture }}
dhcp-boot=tag:!ipxe,tag:arch{{ $architecture }},{{ $file }}
  {{- end }}
dhcp-boot=tag:ipxe,{{ $conductor }}/boot.ipxe
{{- end }}
{{- range $architecture, $iso := dict "16" "http-boot" "19" "http-boot-arm64" }}
dhcp-match=set:arch{{ $architecture }},option:client-arch,{{ $architecture }}
dhcp-boot=tag:!ipxe,tag:arch{{ $architecture }},{{ $conductor }}/deploy-isos/{{ $iso }}.iso
dhcp-option-force=tag:arch{{ $architecture }},option:vendor-class,HTTPClient
{{- end }}
{{ $values.extraConfig }}
{{- end }}

{{- $name := include "bessemer.name" . }}
{{- $conductors := (include "bessemer.components" . | fromYaml).conductor.addresses }}
{{- range $index, $server := .Values.dnsmasq.servers }}
{{- $component := printf "dnsmasq-%d" (add1 $index) }}
{{- $this := list $ $component }}
{{- /* Prefer the conductor on the same node, so that the two fail together. */}}
{{- $conductor := has .address $conductors | ternary .address (index $conductors (mod $index (len $conductors))) }}
{{- $config := include "bessemer.dnsmasqConfig" (list $.Values.dnsmasq $server $conductor) | trim }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "bessemer.metadata" $this | nindent 2 }}
data:
  dnsmasq.conf: |
    {{- $config | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "bessemer.metadata" $this | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "bessemer.selector" $this | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "bessemer.selector" $this | nindent 8 }}
      annotations:
        checksum/config: {{ sha256sum $config | quote }}
    spec:
      {{- include "bessemer.pod" $ | nindent 6 }}
      automountServiceAccountToken: false
      hostNetwork: true
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchFields: [{key: metadata.name, operator: In, values: [{{ quote .node }}]}]
      containers:
        - name: dnsmasq
          {{- include "bessemer.image" (list $ $.Values.conductor.imageTag) | nindent 10 }}
          # Replaces the entry point, which could not signal dnsmasq after its change of user.
          command:
            - dnsmasq
            - --keep-in-foreground
            - --conf-file=/etc/bessemer/config/dnsmasq.conf
            - --user=nobody
            - --pid-file=
            - --log-facility=-
          # Kubernetes grants capabilities only to root. dnsmasq drops root after it starts.
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [NET_ADMIN, NET_BIND_SERVICE, NET_RAW, SETGID, SETUID]
          readinessProbe:
            exec:
              command: [grep, -q, ":0043 ", /proc/net/udp] # port 67
            timeoutSeconds: 5
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: config, mountPath: /etc/bessemer/config, readOnly: true}
            - {name: leases, mountPath: /var/lib/bessemer}
      volumes:
        - {name: config, configMap: {name: {{ $name }}-{{ $component }}}}
        - name: leases
          hostPath:
            path: /var/lib/bessemer-dnsmasq/{{ $.Release.Namespace }}/{{ $name }}
            type: DirectoryOrCreate
{{- end }}
