{{- if .Values.admin.enabled }}
{{- $name := include "bessemer.name" . }}
{{- $this := list . "admin" }}
{{- $backup := .Values.admin.backup }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "bessemer.metadata" $this | nindent 2 }}
data:
  {{- (.Files.Glob "files/backup.sh").AsConfig | nindent 2 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "bessemer.metadata" $this | nindent 2 }}
spec:
  serviceName: {{ $name }}-admin
  replicas: 1
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "bessemer.selector" $this | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "bessemer.selector" $this | nindent 8 }}
      annotations:
        checksum/script: {{ .Files.Get "files/backup.sh" | sha256sum | quote }}
    spec:
      {{- include "bessemer.pod" . | nindent 6 }}
      {{- with .Values.api.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      automountServiceAccountToken: false
      containers:
        - name: admin
          {{- include "bessemer.image" (list . .Values.api.imageTag) | nindent 10 }}
          {{- include "bessemer.restricted" . | nindent 10 }}
          workingDir: /var/lib/bessemer
          {{- if and $backup.intervalMinutes (not .Values.maintenance) }}
          args: [bash, /etc/bessemer/scripts/backup.sh]
          # Not ready means that no backup has succeeded for two intervals.
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - find . -maxdepth 1 -name 'scheduled-*.backup' -mmin -{{ mul 2 $backup.intervalMinutes }} | grep -q .
            timeoutSeconds: 5
          {{- else }}
          args: [sleep, infinity]
          {{- end }}
          env:
            {{- include "bessemer.adminLogin" . | nindent 12 }}
            - {name: INTERVAL_MINUTES, value: {{ quote $backup.intervalMinutes }}}
            - {name: KEEP, value: {{ quote $backup.keep }}}
            - {name: COMPRESS, value: {{ dig "compress" true $backup | quote }}}
          resources: {{ toJson .Values.admin.resources }}
          volumeMounts:
            - {name: scripts, mountPath: /etc/bessemer/scripts, readOnly: true}
            - {name: secrets, mountPath: /etc/bessemer/secrets, readOnly: true}
            - {name: data, mountPath: /var/lib/bessemer}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: scripts, configMap: {name: {{ $name }}-admin}}
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources: [{secret: {name: {{ $name }}-admin-tls}}]
        - {name: tmp, emptyDir: {}}
  {{- include "bessemer.claim" .Values.admin.storage | nindent 2 }}
{{- end }}
