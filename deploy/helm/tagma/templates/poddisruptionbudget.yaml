{{- $size := int (.Values.groupSize | default .Values.replicas) }}
{{- if gt $size (int .Values.replicas) }}
{{- fail "groupSize must not exceed replicas" }}
{{- end }}
{{- /*
A group serves while it has a quorum: 3 of 4 replicas, 4 of 5, 4 of 6, 5 of 7 or 6 of 9. Without groupSize the budget
is f of 3f+1, because six nodes may have grown from four, and still run groups of four.
*/}}
{{- $budget := div (.Values.groupSize | default (sub $size 1)) 3 }}
{{- $pods := list }}
{{- range $set := include "tagma.nodeSets" . | fromYamlArray }}
{{- range $pod, $_ := $set.nodes }}
{{- $pods = append $pods (printf "%s-%d" $set.name $pod) }}
{{- end }}
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "tagma.metadata" . | nindent 2 }}
spec:
  {{- if .Values.zones }}
  # With maxUnavailable, Kubernetes would not count a StatefulSet that has no pod left.
  minAvailable: {{ sub .Values.replicas $budget }}
  {{- else }}
  maxUnavailable: {{ $budget }}
  {{- end }}
  selector:
    matchLabels: {{- include "tagma.labels" . | nindent 6 }}
{{- if .Values.zones }}
    matchExpressions:
      - {key: statefulset.kubernetes.io/pod-name, operator: In, values: {{ toJson $pods }}}
---
# Pods that `kubectl scale` has added must not count towards minAvailable, nor be evicted on top of the others.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ printf "%s-unlisted" .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "tagma.labels" . | nindent 4 }}
spec:
  maxUnavailable: 0
  selector:
    matchLabels: {{- include "tagma.labels" . | nindent 6 }}
    matchExpressions:
      - {key: statefulset.kubernetes.io/pod-name, operator: NotIn, values: {{ toJson $pods }}}
{{- end }}
