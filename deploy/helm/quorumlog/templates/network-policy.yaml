{{- if .Values.networkPolicy.enabled }}
{{- $name := include "quorumlog.name" . }}
{{- $ports := dict "kafka" list "peer" list "https" list "external" list }}
{{- range $position := include "quorumlog.positions" . | fromYamlArray }}
{{- range $use, $list := $ports }}{{ $_ := set $ports $use (append $list (dict "port" (get $position $use))) }}{{ end }}
{{- end }}
{{- $nodes := dict "matchLabels" (include "quorumlog.labels" (list . "node") | fromYaml) | toJson -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "quorumlog.metadata" (list . "node" $name) | nindent 2 }}
spec:
  podSelector: {{ $nodes }}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {{ $nodes }}}]
      ports: {{ toJson $ports.peer }}
    - from: [{podSelector: {matchLabels: {quorumlog/cluster: {{ $name }}}}}]
      ports: {{ concat $ports.kafka $ports.https | toJson }}
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports: {{ ternary (concat $ports.kafka $ports.https) $ports.kafka ($.Values.registry.enabled | default false) | toJson }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - from: {{ toJson . }}
      ports: {{ toJson $ports.https }}
    {{- end }}
    {{- if .Values.external.enabled }}
    - ports: {{ toJson $ports.external }}
    {{- end }}
{{- end }}
