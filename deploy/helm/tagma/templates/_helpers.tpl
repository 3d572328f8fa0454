{{- define "tagma.labels" -}}
app.kubernetes.io/name: tagma
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "tagma.metadata" -}}
name: {{ .Release.Name | quote }}
namespace: {{ .Release.Namespace | quote }}
labels: {{- include "tagma.labels" . | nindent 2 }}
{{- end }}
