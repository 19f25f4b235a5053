{{/*
Refuses an upgrade if a rollout of the members would lose the quorum. Arguments: root, the live
StatefulSet, the number of members that exist both before and after the upgrade.

With podManagementPolicy Parallel, Kubernetes replaces pods from the highest number down, and waits
only for those that it has passed. It deletes them, so the disruption budget does not apply. The
worst moment is thus the restart of the highest ready member, with all unready ones below it down.
If no member is ready, there is no quorum to lose.

Upgrades that seem to leave the members alone are refused too: Helm may revert a manual change to
the pod template, which also starts a rollout.
*/}}
{{- define "bessemer.validate.quorum" -}}
{{- $root := first . }}
{{- $set := index . 1 }}
{{- $members := int (last .) }}
{{- if not (or $root.Values.maintenance (eq $set.spec.updateStrategy.type "OnDelete")) }}
  {{- $unready := list }}
  {{- $below := list }}
  {{- $highest := "" }}
  {{- range until $members }}
    {{- $name := printf "%s-%d" $set.metadata.name (add1 .) }}
    {{- if lookup "v1" "Pod" $root.Release.Namespace $name | include "bessemer.isReady" }}
      {{- $highest = $name }}
      {{- $below = $unready }}
    {{- else }}
      {{- $unready = append $unready $name }}
    {{- end }}
  {{- end }}
  {{- $remaining := sub $members (add1 (len $below)) }}
  {{- if and $below (le (mul 2 $remaining) $members) }}
    {{- fail (include "bessemer.quorumError" (dict "set" $set "highest" $highest "unready" $unready)) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Not empty if the pod exists, is ready and is not terminating. */}}
{{- define "bessemer.isReady" -}}
{{- if not (.metadata).deletionTimestamp }}
  {{- range (.status).conditions }}
    {{- if and (eq .type "Ready") (eq .status "True") }}true{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "bessemer.quorumError" -}}
{{- $kubectl := print "kubectl -n " .set.metadata.namespace -}}
this upgrade could lose the quorum, so nothing was changed. Not ready: {{ join ", " .unready }}.
A rollout would restart {{ .highest }} regardless. Retry when all API pods are ready.

To upgrade now, for example to repair an API pod, pause their rollout:

  {{ $kubectl }} patch statefulset {{ .set.metadata.name }} -p '{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}'

Repeat the upgrade without --wait, and apply it to the unready API pods:

  {{ $kubectl }} delete pod {{ join " " .unready }}

{{ include "bessemer.resumeRollout" .set }}
{{- end }}

{{/* Argument: the live StatefulSet. Null restores Kubernetes' default, a rolling update. */}}
{{- define "bessemer.resumeRollout" -}}
When `bessemer cluster status` shows all API services up with no lag, resume the rollout:

  kubectl -n {{ .metadata.namespace }} patch statefulset {{ .metadata.name }} -p '{"spec":{"updateStrategy":null}}'
{{- end }}
