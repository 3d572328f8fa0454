{{- $size := int (.Values.groupSize | default .Values.replicas) }}
{{- if gt $size (int .Values.replicas) }}
{{- fail "groupSize must not exceed replicas" }}
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "tagma.metadata" . | nindent 2 }}
spec:
  # A group of 3f+1 replicas tolerates f faults.
  maxUnavailable: {{ div (sub $size 1) 3 }}
  selector:
    matchLabels: {{- include "tagma.labels" . | nindent 6 }}
