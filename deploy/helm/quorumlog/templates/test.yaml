{{- $metadata := include "quorumlog.metadata" (list . "test" (print (include "quorumlog.name" .) "-test")) | fromYaml }}
{{- $_ := set $metadata "annotations" (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation") -}}
apiVersion: v1
kind: Pod
metadata: {{ include "quorumlog.podMetadata" (list . "test") | fromJson | merge $metadata | toJson }}
spec:
  restartPolicy: Never
  {{- include "quorumlog.adminPod" (list . .Values.tools.resources (print "quorumlog cluster health --wait 120 --nodes " (include "quorumlog.nodeCount" .))) | nindent 2 }}
