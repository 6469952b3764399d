{{- /* (list JOB QUERY): the query, limited to the series of one release. */}}
{{- define "quorumlog.query" }}
{{- $job := printf "job=%q" (first .) }}
{{- $query := last . | replace "job=\"quorumlog\"" $job }}
{{- regexReplaceAll "\\bquorumlog_\\w+" $query (print "${0}{" $job "}") | replace "}{" "," }}
{{- end }}

{{- $name := include "quorumlog.name" . }}
{{- $job := print .Release.Namespace "/" $name }}
{{- $metadata := include "quorumlog.metadata" (list . "monitoring" $name) | fromYaml }}
{{- $_ := merge $metadata.labels (.Values.monitoring.labels | default dict) }}
{{- if .Values.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{ toJson $metadata }}
spec:
  selector:
    matchLabels: {{- include "quorumlog.labels" (list . "node") | nindent 6 }}
  podMetricsEndpoints:
    {{- range include "quorumlog.positions" . | fromYamlArray }}
    - port: https{{ .suffix }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}
        ca: {configMap: {name: {{ $name }}-ca-cert, key: ca.crt}}
      basicAuth:
        username: {name: {{ $name }}-metrics, key: username}
        password: {name: {{ $name }}-metrics, key: password}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        {{- if .suffix }}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name], replacement: "$1/node{{ .suffix }}"}
        {{- else }}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- end }}
    {{- end }}
{{- else if or .Values.monitoring.alerts .Values.monitoring.dashboard }}
{{- fail "monitoring.alerts and monitoring.dashboard need monitoring.podMonitor" }}
{{- end }}

{{- if .Values.monitoring.alerts }}
{{- $alerts := .Files.Get "files/alerts.yml" | fromYaml }}
{{- range $alerts.groups }}
{{- range .rules }}
{{- if eq .alert "NodeMissing" }}
{{- /* The chart also knows of the nodes that have never joined. */}}
{{- $_ := set . "expr" (printf `%d - count by (job) (up{job="quorumlog"}) > 0` (include "quorumlog.nodeCount" $ | int)) }}
{{- end }}
{{- $_ := set . "expr" (include "quorumlog.query" (list $job .expr)) }}
{{- if $.Values.monitoring.runbookUrl }}
{{- $_ := set .annotations "runbook_url" (print $.Values.monitoring.runbookUrl "#" (lower .alert)) }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{ toJson $metadata }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}

{{- if .Values.monitoring.dashboard }}
{{- $uid := print "quorumlog-" (sha256sum $job | trunc 8) }}
{{- $dashboard := merge (dict "uid" $uid "title" $job) (.Files.Get "files/dashboard.json" | fromJson) }}
{{- range $dashboard.panels }}
{{- range .targets }}{{ $_ := set . "expr" (include "quorumlog.query" (list $job .expr)) }}{{ end }}
{{- end }}
{{- range $dashboard.templating.list }}{{ $_ := set .query "query" (include "quorumlog.query" (list $job .query.query)) }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorumlog.metadata" (list . "monitoring" (print $name "-dashboard")) | nindent 2 }}
    grafana_dashboard: "1"
data:
  {{ $uid }}.json: {{ toJson $dashboard | quote }}
{{- end }}
