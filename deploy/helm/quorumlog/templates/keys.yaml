{{- /*
All pods of a StatefulSet have one service account, so a Role cannot tell them apart. An admission policy can, but it sees no reads.
So each node's Secret has an account of the same name that can read it, and the policy gives its tokens only to the pod of that node.
*/}}
{{- $name := include "quorumlog.name" . }}
{{- range include "quorumlog.nodes" . | fromJsonArray }}
{{- $secret := print $name "-node-" . }}
{{- $metadata := include "quorumlog.metadata" (list $ "node" $secret) }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata | nindent 2 }}
rules: [{apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: [{{ $secret }}]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $secret }}}
subjects: [{kind: ServiceAccount, name: {{ $secret }}, namespace: {{ $.Release.Namespace | quote }}}]
{{- end }}
{{- if .Values.tls.keyPolicy }}
{{- if semverCompare "<1.30.0-0" .Capabilities.KubeVersion.Version }}
{{- fail "tls.keyPolicy needs Kubernetes 1.30. With tls.keyPolicy=false, the agent of each pod can request the keys of all nodes" }}
{{- end }}
{{- $global := print $name "." .Release.Namespace }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $global }}
  labels: {{- include "quorumlog.labels" (list . "node") | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [serviceaccounts/token]}]
  matchConditions:
    - name: from-a-node
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ $name }}"
  variables:
    - {name: node, expression: 'int(request.name.replace("{{ $name }}-node-", ""))'}
    - {name: pod, expression: "variables.node < 100 ? variables.node : variables.node / 100"}
  validations:
    - expression: request.userInfo.extra["authentication.kubernetes.io/pod-name"] == ["{{ $name }}-" + string(variables.pod)]
      message: a pod can request only the key of its own node
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $global }}
  labels: {{- include "quorumlog.labels" (list . "node") | nindent 4 }}
spec:
  policyName: {{ $global }}
  validationActions: [Deny]
{{- end }}
