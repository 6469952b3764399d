{{/*
After a failure or a timeout, Helm reuses the values of the last release that succeeded, although Kubernetes runs the later ones.
These templates refuse an upgrade that would thereby undo a change. A job cannot do that: it would run the undone image, and also in a
rollback. The check adds nothing to the output. `helm template` and Argo CD skip it, and they reuse no values.
*/}}

{{/* (list RESULT PREFIX VALUES): adds each value to the dict RESULT under its full name, as JSON or, if that is long, as a digest. */}}
{{- define "quorumlog.flatten" }}
{{- $result := first . }}
{{- $prefix := index . 1 }}
{{- range $name, $value := last . }}
{{- if kindIs "map" $value }}
{{- include "quorumlog.flatten" (list $result (print $prefix $name ".") $value) }}
{{- else if or $value (eq $prefix "settings.") }}
{{- $text := toJson $value }}
{{- $isShown := and (le (len $text) 200) (not (kindIs "slice" $value)) (ne $prefix "settings.") }}
{{- $_ := set $result (print $prefix $name) (ternary $text (print "#" (sha256sum $text | trunc 12)) $isShown) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The lasting values of this release, in JSON. */}}
{{- define "quorumlog.values" }}
{{- $result := dict }}
{{- include "quorumlog.flatten" (list $result "" (omit .Values "global" "enabled" "forceRestart" "resetAdmin" "undoUnfinished")) }}
{{- if eq (include "quorumlog.nodesPerPod" .) "1" }}{{ $_ := unset $result "nodesPerPod" }}{{ end }}{{/* as with older charts */}}
{{- toJson $result }}
{{- end }}

{{/* (list $ STATEFULSET COMPLETED FINISH): the last two are the ConfigMap and the Job. Each is empty if it does not exist. */}}
{{- define "quorumlog.checkUnfinished" }}
{{- $ := first . }}
{{- $nodes := index . 1 }}
{{- $wanted := include "quorumlog.values" $ | fromJson }}
{{- $running := dig "metadata" "annotations" "quorumlog/values" "{}" $nodes | fromJson }}
{{- $completed := dig "data" "values" "{}" (index . 2) | fromJson }}
{{- $replicas := dig "metadata" "annotations" "quorumlog/replicas" "0" $nodes | int }}
{{- $shrinks := lt (int $.Values.replicas) $replicas }}
{{- $nodesPerPod := dig "metadata" "annotations" "quorumlog/nodes-per-pod" "1" $nodes | int }}
{{- $shrinksPods := lt (include "quorumlog.nodesPerPod" $ | int) $nodesPerPod }}
{{- $undone := list }}
{{- if and $running $completed }}
  {{- /* An upgrade that only returns to the former values corrects a restart that is stuck, unless it removes nodes or stops them. */}}
  {{- $isHalfWay := lt (dig "status" "updatedReplicas" 0 $nodes | int) $replicas }}
  {{- $hasOverride := ne (include "quorumlog.overrides" $) (dig "data" "overrides" "{}" (index . 2)) }}
  {{- if or $shrinks $shrinksPods $.Values.maintenance $hasOverride (not $isHalfWay) (not (deepEqual $wanted $completed)) }}
    {{- range $name := keys $running $completed | uniq | sortAlpha }}
      {{- $now := get $running $name }}
      {{- if and (ne $now (get $completed $name)) (eq (get $wanted $name) (get $completed $name)) }}
        {{- $undone = append $undone (ternary $name (print $name "=" $now) (or (empty $now) (hasPrefix "#" $now))) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- else if and $nodes (or $running (last .)) }}
  {{- /* The former values are unknown, as with the chart of 0.4. Helm deletes the Job when a release succeeds. */}}
  {{- if $shrinks }}{{ $undone = append $undone (print "replicas=" $replicas) }}{{ end }}
  {{- if $shrinksPods }}{{ $undone = append $undone (print "nodesPerPod=" $nodesPerPod) }}{{ end }}
  {{- $image := (first $nodes.spec.template.spec.containers).image }}
  {{- if and (ne $image $.Values.image) (eq (dig "status" "readyReplicas" 0 $nodes | int) $replicas) }}
    {{- $undone = append $undone (print "image=" (quote $image)) }}
  {{- end }}
{{- end }}
{{- if and $undone (ne (int $.Values.undoUnfinished) $.Release.Revision) }}
{{- $problem := print "this upgrade would undo " (join ", " $undone) ", which Kubernetes has from a release that failed or timed out in Helm." }}
{{- fail (print $problem " To keep that change, pass its values again. To undo it, use `helm rollback`, or add --set undoUnfinished=" $.Release.Revision " and then delete any Deployment or Service that it added") }}
{{- end }}
{{- /* After `rollback --no-hooks`, the ConfigMap does not have the values that Helm reuses, so it could not protect this upgrade. */}}
{{- $revision := dig "metadata" "annotations" "quorumlog/revision" "0" $nodes | int }}
{{- $isOutdated := and $running (lt $revision (dig "data" "revision" "0" (index . 2) | int)) (not (deepEqual $running $completed)) }}
{{- if and $isOutdated (not (deepEqual $wanted $running)) (ne (int $.Values.undoUnfinished) $.Release.Revision) }}
{{- $problem := printf "the rollback to revision %d has not completed its hooks. First run `helm rollback %s %d`." $revision $.Release.Name $revision }}
{{- fail (print $problem " If the nodes need this upgrade to become ready, add --set undoUnfinished=" $.Release.Revision) }}
{{- end }}
{{- end }}
