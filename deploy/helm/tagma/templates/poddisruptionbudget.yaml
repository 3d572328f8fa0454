{{- $size := int (.Values.groupSize | default .Values.replicas) }}
{{- if gt $size (int .Values.replicas) }}
{{- fail "groupSize must not exceed replicas" }}
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "tagma.metadata" . | nindent 2 }}
spec:
  {{- if .Values.groupSize }}
  # A group serves while it has a quorum: 3 of 4 replicas, 4 of 5, 4 of 6, 5 of 7 or 6 of 9.
  maxUnavailable: {{ div $size 3 }}
  {{- else }}
  {{- /* Six nodes may have grown from four, and still run groups of four. */}}
  # A group of 3f+1 replicas tolerates f faults.
  maxUnavailable: {{ div (sub $size 1) 3 }}
  {{- end }}
  selector:
    matchLabels: {{- include "tagma.labels" . | nindent 6 }}
