{{- /*
Hooks that run before Helm changes anything, if the members get another image. Members work only with
their own feature level, so a rollout to a new one would stall at its first pod. files/upgrade.sh
therefore restarts all services together. The rollout that follows is then within one version.

There are no hooks without a live site: with `helm template`, in maintenance, while the rollout is
paused, or if no member is ready.
*/}}

{{- /* Arguments: root, the name's suffix, the hook's weight. */}}
{{- define "bessemer.hook" -}}
{{ include "bessemer.metadata" (list (first .) "upgrade" (index . 1)) }}
annotations:
  helm.sh/hook: pre-upgrade
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- $name := include "bessemer.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $lines := list }}
{{- $pods := list }}
{{- $pulls := dict }}
{{- $isNeeded := false }}
{{- range $component, $own := include "bessemer.components" . | fromYaml }}
  {{- with $set := lookup "apps/v1" "StatefulSet" $namespace (print $name "-" $component) }}
    {{- $tag := (get $.Values $own.valuesKey).imageTag }}
    {{- $old := (first $set.spec.template.spec.containers).image }}
    {{- $new := (include "bessemer.image" (list $ $tag) | fromYaml).image }}
    {{- range $index := until (int $set.spec.replicas) }}
      {{- with $pod := lookup "v1" "Pod" $namespace (printf "%s-%d" $set.metadata.name (add1 $index)) }}
        {{- $pods = append $pods $pod.metadata.name }}
        {{- $lines = append $lines (printf "%s %d %s %s" $component (add1 $index) $old $new) }}
        {{- if and (eq $component "api") (include "bessemer.isReady" $pod) }}
          {{- $_ := set $pulls $pod.spec.nodeName true }}
          {{- $isNeeded = and (ne $old $new) (ne $set.spec.updateStrategy.type "OnDelete") }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if and $isNeeded (not .Values.maintenance) }}
{{- $adminNode := (lookup "v1" "Pod" $namespace (print $name "-admin-1")).spec | default dict | dig "nodeName" "" }}
{{- if not $adminNode }}
  {{- fail (printf "a new image needs a backup on the volume of pod %s-admin-1, which is not running, so nothing was changed. First upgrade with admin.enabled=true and the old image.tag, or follow 'Upgrade without hooks' in docs/guides/kubernetes.md" $name) }}
{{- end }}
{{- $metadata := include "bessemer.hook" (list . "upgrade" 1) | nindent 2 }}
{{- range $index, $node := keys $pulls | sortAlpha }}
---
# A kubelet pulls an image only after it has stopped the old container, which would extend the pause.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "bessemer.hook" (list $ (printf "upgrade-pull-%d" (add1 $index)) 0) | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "bessemer.selector" (list $ "upgrade") | nindent 8 }}
    spec:
      {{- include "bessemer.pod" $ | nindent 6 }}
      nodeName: {{ quote $node }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
        - name: pull
          {{- include "bessemer.image" (list $ $.Values.api.imageTag) | nindent 10 }}
          {{- include "bessemer.restricted" $ | nindent 10 }}
          args: [bessemer, --version]
          resources: {{ toJson $.Values.admin.resources }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, patch]
    resourceNames: {{ toJson $pods }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "bessemer.hook" (list . "upgrade" 2) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-upgrade}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-upgrade, namespace: {{ quote $namespace }}}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- $metadata }}
data:
  {{- (.Files.Glob "files/upgrade.sh").AsConfig | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "bessemer.hook" (list . "upgrade" 3) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 3600
  template:
    metadata:
      labels:
        {{- include "bessemer.selector" (list . "upgrade") | nindent 8 }}
    spec:
      {{- include "bessemer.pod" . | nindent 6 }}
      # Pods of one node can share the volume.
      nodeName: {{ quote $adminNode }}
      serviceAccountName: {{ $name }}-upgrade
      restartPolicy: Never
      containers:
        - name: upgrade
          {{- include "bessemer.image" (list . .Values.api.imageTag) | nindent 10 }}
          {{- include "bessemer.restricted" . | nindent 10 }}
          workingDir: /var/lib/bessemer
          args: [bash, /etc/bessemer/scripts/upgrade.sh]
          env:
            {{- include "bessemer.adminLogin" . | nindent 12 }}
            - {name: SITE, value: {{ $name }}}
            - {name: PODS, value: {{ join "\n" $lines | quote }}}
          resources: {{ toJson .Values.admin.resources }}
          volumeMounts:
            - {name: scripts, mountPath: /etc/bessemer/scripts, readOnly: true}
            - {name: secrets, mountPath: /etc/bessemer/secrets, readOnly: true}
            - {name: data, mountPath: /var/lib/bessemer}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: scripts, configMap: {name: {{ $name }}-upgrade}}
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources: [{secret: {name: {{ $name }}-admin-tls}}]
        - {name: data, persistentVolumeClaim: {claimName: data-{{ $name }}-admin-1}}
        - {name: tmp, emptyDir: {medium: Memory}}
{{- end }}
