{{- $name := include "quorumlog.name" . }}
{{- $labels := include "quorumlog.labels" (list . "node") | fromYaml -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorumlog.metadata" (list . "node" $name) | nindent 2 }}
  annotations:
    quorumlog/fixed: {{ include "quorumlog.fixed" . | quote }}
    quorumlog/replicas: {{ quote .Values.replicas }} # a pod with a higher number does not join
    quorumlog/nodes-per-pod: {{ include "quorumlog.nodesPerPod" . | quote }}
    quorumlog/revision: {{ quote .Release.Revision }}
    quorumlog/overrides: {{ include "quorumlog.overrides" . | quote }}
    quorumlog/values: {{ include "quorumlog.values" . | quote }}
    {{- if .Values.maintenance }}
    quorumlog/maintenance: "true"
    {{- end }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  ordinals: {start: 1} # the number of a pod is the id of its first node
  podManagementPolicy: Parallel # no node is ready without a quorum. Updates still restart one pod at a time.
  selector: {matchLabels: {{ toJson $labels }}}
  template:
    metadata: {{ include "quorumlog.podMetadata" (list . "node") }}
    spec:
      {{- include "quorumlog.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 90 }} # the drain, its last request, and the node's own stop
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- if .Values.antiAffinity }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {{ toJson $labels }}}}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.rackLabel | default "topology.kubernetes.io/zone" | quote }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {{ toJson $labels }}}
        {{- if .Values.spreadVoters }}
        - topologyKey: {{ .Values.rackLabel | default "topology.kubernetes.io/zone" | quote }}
          maxSkew: 1
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ toJson $labels }}
            matchExpressions: [{key: apps.kubernetes.io/pod-index, operator: In, values: ["1", "2", "3"]}]
        {{- end }}
      initContainers:
        - name: initialize
          {{- include "quorumlog.step" (list . "initialize") | nindent 10 }}
            - {name: NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: MEMORY_BYTES, valueFrom: {resourceFieldRef: {containerName: node, resource: limits.memory, divisor: "1"}}}
          volumeMounts:
            {{- include "quorumlog.accountMount" . | nindent 12 }}
            - {name: agent, mountPath: /agent, readOnly: true}
            - {name: shared, mountPath: /run/quorumlog}
            - {name: data, mountPath: /data}
      containers:
        {{- range include "quorumlog.positions" . | fromYamlArray }}
        - name: node{{ .suffix }}
          {{- include "quorumlog.container" (list $ $.Values) | nindent 10 }}
          {{- $env := $.Values.env | default list }}
          {{- if $.Values.maintenance }}
          command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
          {{- /* The image's own variables would override node.toml. */}}
          {{- $env = append $env (dict "name" "QUORUMLOG_DATA_DIR" "value" (print "/data/node" .suffix)) }}
          {{- $env = append $env (dict "name" "QUORUMLOG_CERTS_DIR" "value" "/run/quorumlog/certs") }}
          {{- else }}
          command: [sh, -ec, ". /run/quorumlog/environment{{ .suffix }}; exec sh /opt/quorumlog/container.sh"]
          {{- end }}
          {{- range $field, $value := dict "env" $env "envFrom" $.Values.envFrom }}
          {{- if $value }}
          {{ $field }}: {{ toJson $value }}
          {{- end }}
          {{- end }}
          ports:
            - {name: kafka{{ .suffix }}, containerPort: {{ .kafka }}}
            - {name: peer{{ .suffix }}, containerPort: {{ .peer }}}
            - {name: https{{ .suffix }}, containerPort: {{ .https }}}
            {{- if $.Values.external.enabled }}
            - {name: external{{ .suffix }}, containerPort: {{ .external }}}
            {{- end }}
          {{- if not $.Values.maintenance }}
          lifecycle:
            preStop: # the agent holds this lock until it has drained the node
              exec: {command: [python, -c, "import fcntl; fcntl.flock(open('/run/quorumlog/agent.lock'), fcntl.LOCK_SH)"]}
          startupProbe: # after a crash, the node first reads the ends of its logs
            httpGet: {path: /healthz, port: https{{ .suffix }}, scheme: HTTPS}
            periodSeconds: 3
            timeoutSeconds: 5
            failureThreshold: 600
            terminationGracePeriodSeconds: 5
          livenessProbe: # a slow node is not restarted, and a hanging one is not drained
            httpGet: {path: /healthz, port: https{{ .suffix }}, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 5
          readinessProbe: # an update waits until the replicas of the restarted node are in sync
            httpGet: {path: /readyz, port: https{{ .suffix }}, scheme: HTTPS}
            periodSeconds: 3
            timeoutSeconds: 5
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: shared, mountPath: /run/quorumlog, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- range $.Values.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- end }}
        {{- if not .Values.maintenance }}
        - name: agent
          {{- include "quorumlog.step" (list . "agent") | nindent 10 }}
            - {name: NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
          volumeMounts:
            {{- include "quorumlog.accountMount" . | nindent 12 }}
            - {name: agent, mountPath: /agent, readOnly: true}
            - {name: shared, mountPath: /run/quorumlog}
        {{- end }}
      volumes:
        {{- include "quorumlog.accountVolume" . | nindent 8 }}
        - {name: agent, secret: {secretName: {{ $name }}-agent}}
        - {name: shared, emptyDir: {medium: Memory}}
        - {name: tmp, emptyDir: {}}
        {{- range .Values.volumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.storage.size | quote }}}}
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "quorumlog.metadata" (list . "node" $name) | nindent 2 }}
spec: # it counts only the release's nodes, so that a pod from `kubectl scale` blocks no drain of a machine
  minAvailable: {{ sub .Values.replicas 1 }}
  selector:
    matchLabels: {{ toJson $labels }}
    matchExpressions: [{key: apps.kubernetes.io/pod-index, operator: In, values: {{ include "quorumlog.ids" . }}}]
