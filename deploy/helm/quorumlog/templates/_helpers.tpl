{{/* The beginning of all names. 40 characters leave room for the endings; the hash keeps shortened names apart. */}}
{{- define "quorumlog.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-quorumlog") (contains "quorumlog" .Release.Name) -}}
{{- if regexMatch "^[a-z][a-z0-9-]{0,39}$" $name -}}
{{ $name }}
{{- else -}}
{{ regexReplaceAll "^[^a-z]+" $name "" | replace "." "-" | trunc 31 }}-{{ sha256sum $name | trunc 8 }}
{{- end -}}
{{- end }}

{{- define "quorumlog.clusterId" -}}
{{ .Values.clusterId | default (include "quorumlog.name" .) }}
{{- end }}

{{/* (list $ COMPONENT). Selectors cannot change, so these labels have no version. */}}
{{- define "quorumlog.labels" -}}
app.kubernetes.io/name: quorumlog
app.kubernetes.io/component: {{ last . }}
quorumlog/cluster: {{ include "quorumlog.name" (first .) }}
{{- end }}

{{/* (list $ COMPONENT NAME). It ends with the labels, so that more can follow. */}}
{{- define "quorumlog.metadata" -}}
{{- $ := first . -}}
name: {{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "quorumlog.labels" (initial .) | nindent 2 }}
  app.kubernetes.io/instance: {{ $.Release.Name | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end }}

{{/* The numbers of the pods, as texts in JSON. */}}
{{- define "quorumlog.ids" -}}
{{ seq (int .Values.replicas) | splitList " " | toJson }}
{{- end }}

{{/* With `--reuse-values`, a release of an older chart lacks this value. */}}
{{- define "quorumlog.nodesPerPod" -}}
{{ .Values.nodesPerPod | default 1 | int }}
{{- end }}

{{- define "quorumlog.nodeCount" -}}
{{ mul .Values.replicas (include "quorumlog.nodesPerPod" .) }}
{{- end }}

{{/* The nodes of any pod: the ending of their names, and their ports, as in local/kubernetes/release.py. */}}
{{- define "quorumlog.positions" -}}
- {suffix: "", kafka: 9092, peer: 9192, https: 9292, external: 9094}
{{- range untilStep 2 (include "quorumlog.nodesPerPod" . | add1 | int) 1 }}
- {suffix: "-{{ . }}", kafka: {{ add 19091 . }}, peer: {{ add 19191 . }}, https: {{ add 19291 . }}, external: {{ add 19391 . }}}
{{- end }}
{{- end }}

{{/* (list $ POD): the ids of the nodes of one pod, as texts in JSON. */}}
{{- define "quorumlog.nodesOfPod" -}}
{{- $pod := last . }}
{{- $nodes := list $pod }}
{{- range untilStep 2 (include "quorumlog.nodesPerPod" (first .) | add1 | int) 1 }}
{{- $nodes = append $nodes (add (mul $pod 100) . | toString) }}
{{- end }}
{{- toJson $nodes }}
{{- end }}

{{/* The ids of all nodes, as texts in JSON. */}}
{{- define "quorumlog.nodes" -}}
{{- $nodes := list }}
{{- range include "quorumlog.ids" . | fromJsonArray }}
{{- $nodes = concat $nodes (include "quorumlog.nodesOfPod" (list $ .) | fromJsonArray) }}
{{- end }}
{{- toJson $nodes }}
{{- end }}

{{/* `Release` of local/kubernetes/release.py. It must not depend on `replicas`. */}}
{{- define "quorumlog.release" -}}
name: {{ include "quorumlog.name" . }}
namespace: {{ .Release.Namespace | quote }}
clusterId: {{ include "quorumlog.clusterId" . | quote }}
drainSeconds: {{ int .Values.drainSeconds }}
rackLabel: {{ .Values.rackLabel | quote }}
hasMetricsUser: {{ .Values.monitoring.podMonitor | default false }}
maintenance: {{ .Values.maintenance | default false }}
canRecover: true
{{- if ne (include "quorumlog.nodesPerPod" .) "1" }}
nodesPerPod: {{ include "quorumlog.nodesPerPod" . }}
{{- end }}
{{- $settings := .Values.settings | default dict | deepCopy }}
{{- with .Values.tieredStorage.url }}{{ $settings = set $settings "remote_storage_url" . }}{{ end }}
settings: {{ toJson $settings }}
{{- if .Values.external.enabled }}
external:
  host: {{ required "external.host must name the host at which outside clients reach a node" .Values.external.host | quote }}
  {{- if eq .Values.external.type "NodePort" }}
  firstNodePort: {{ .Values.external.firstNodePort }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The values that an upgrade cannot change, in JSON. */}}
{{- define "quorumlog.fixed" -}}
{{- $storage := dict "storage.size" .Values.storage.size "storage.className" (.Values.storage.className | default "") -}}
{{ merge (dict "clusterId" (include "quorumlog.clusterId" .) "tls.issuerRef.name" ((.Values.tls.issuerRef).name | default "")) $storage | toJson }}
{{- end }}

{{/* The values that apply once and are set, as texts in JSON. */}}
{{- define "quorumlog.overrides" -}}
{{- $overrides := dict }}
{{- range $name, $value := pick .Values "forceRestart" "resetAdmin" }}
{{- /* Helm reuses an integer as a float, which only JSON prints in the same way. */}}
{{- $text := toJson $value | trimAll "\"" }}
{{- if and $value (ne $text "false") }}{{ $_ := set $overrides $name $text }}{{ end }}
{{- end }}
{{- toJson $overrides }}
{{- end }}

{{/* (list $ HOST): the names of a Service or a pod. */}}
{{- define "quorumlog.hosts" -}}
{{- $ := first . }}
{{- $host := print (last .) "." $.Release.Namespace -}}
{{ list (last .) $host (print $host ".svc") (print $host ".svc." $.Values.clusterDomain) | toJson }}
{{- end }}

{{/* Each `Certificate` of local/kubernetes/release.py, for the chart's CA and for cert-manager. */}}
{{- define "quorumlog.certificates" -}}
{{- $name := include "quorumlog.name" . }}
{{- range $id := include "quorumlog.ids" . | fromJsonArray }}
{{- $hosts := list }}
{{- range list (printf "%s-%s.%s-nodes" $name $id $name) $name (print $name "-nodes") }}
{{- $hosts = concat $hosts (include "quorumlog.hosts" (list $ .) | fromJsonArray) }}
{{- end }}
{{- if $.Values.external.enabled }}{{ $hosts = append $hosts (replace "{id}" $id $.Values.external.host) }}{{ end }}
{{- range include "quorumlog.nodesOfPod" (list $ $id) | fromJsonArray }}
- {secret: {{ $name }}-node-{{ . }}, node: {{ . }}, hosts: {{ toJson $hosts }}}
{{- end }}
{{- end }}
{{- range $server, $values := pick .Values "console" "gateway" }}
{{- if $values.enabled }}
{{- $hosts := include "quorumlog.hosts" (list $ (print $name "-" $server)) | fromJsonArray }}
- {secret: {{ $name }}-{{ $server }}, hosts: {{ concat $hosts ($values.hostNames | default list) (list "localhost") | toJson }}}
{{- end }}
{{- end }}
{{- end }}
