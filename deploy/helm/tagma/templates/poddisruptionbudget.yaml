{{- $size := int (.Values.groupSize | default .Values.replicas) }}
{{- if gt $size (int .Values.replicas) }}
{{- fail "groupSize must not exceed replicas" }}
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "tagma.metadata" . | nindent 2 }}
spec:
  # A group serves while it has a quorum: 3 of 4 replicas, 4 of 5, 4 of 6, 5 of 7 or 6 of 9.
  maxUnavailable: {{ div $size 3 }}
  selector:
    matchLabels: {{- include "tagma.labels" . | nindent 6 }}
