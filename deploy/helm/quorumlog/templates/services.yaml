{{- $name := include "quorumlog.name" . }}
{{- $labels := include "quorumlog.labels" (list . "node") -}}
apiVersion: v1
kind: Service
metadata: {{- include "quorumlog.metadata" (list . "node" $name) | nindent 2 }}
spec: # the first address for clients; the nodes then name their own
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    {{- if .Values.registry.enabled }}
    - {name: https, port: 9292}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "quorumlog.metadata" (list . "node" (print $name "-nodes")) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the nodes must find each other before any of them is ready
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    - {name: peer, port: 9192}
    - {name: https, port: 9292}
{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- if and (eq $external.type "LoadBalancer") (not (contains "{id}" $external.host)) }}
{{- fail "external.host must contain {id}, because each pod has its own load balancer" }}
{{- end }}
{{- $lastPort := add $external.firstNodePort (include "quorumlog.nodes" . | fromJsonArray | last) -1 }}
{{- $positions := include "quorumlog.positions" . | fromYamlArray }}
{{- if and (eq $external.type "NodePort") (gt (len $positions) 1) (le (int $external.firstNodePort) 32767) (gt $lastPort 32767) }}
{{- fail (printf "the last node would have the node port %d, above 32767: lower external.firstNodePort, or use load balancers" $lastPort) }}
{{- end }}
{{- range $id := include "quorumlog.ids" . | fromJsonArray }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "quorumlog.metadata" (list $ "node" (print $name "-external-" $id)) | nindent 2 }}
  annotations: {{ $external.annotations | default dict | toJson | replace "{id}" $id }}
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true # a node also has clients while it catches up or is drained
  selector:
    {{- $labels | nindent 4 }}
    apps.kubernetes.io/pod-index: {{ quote $id }}
  ports:
    {{- range $index, $node := include "quorumlog.nodesOfPod" (list $ $id) | fromJsonArray }}
    {{- $position := index $positions $index }}
    - name: external{{ $position.suffix }}
      port: {{ $position.external }}
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $node -1 }}
      {{- end }}
    {{- end }}
  {{- if ne $external.type "NodePort" }}
  loadBalancerSourceRanges: {{ $external.sourceRanges | default list | toJson }}
  {{- end }}
{{- end }}
{{- end }}
