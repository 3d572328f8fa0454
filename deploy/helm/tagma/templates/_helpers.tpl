{{- define "tagma.labels" -}}
app.kubernetes.io/name: tagma
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "tagma.metadata" -}}
name: {{ .Release.Name | quote }}
namespace: {{ .Release.Namespace | quote }}
labels: {{- include "tagma.labels" . | nindent 2 }}
{{- end }}

{{- /*
The release's name with a suffix, in at most so many characters: (list $ "-backup" 52).
A name that fits is never changed. In a longer one, a hash keeps similar releases apart.
*/}}
{{- define "tagma.name" -}}
{{- $release := (index . 0).Release.Name }}
{{- $suffix := index . 1 }}
{{- $room := sub (index . 2) (len $suffix) }}
{{- if gt (len $release) $room }}
{{- $release = printf "%s-%s" (trunc (int (sub $room 9)) $release | trimAll "-.") (sha256sum $release | trunc 8) }}
{{- end }}
{{- $release }}{{ $suffix }}
{{- end }}

{{- /*
The StatefulSet's name. Its pods have a label of at most 63 characters, which holds that name and a hash of up to 10.
A longer name works if the hash happens to be shorter. Such a StatefulSet is kept, because it names the nodes' addresses and volumes.
*/}}
{{- define "tagma.nodes" -}}
{{- $name := include "tagma.name" (list . "" 52) }}
{{- if and (ne $name .Release.Name) (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name) }}
{{- $name = .Release.Name }}
{{- end }}
{{- $name }}
{{- end }}

{{- /* Helm reads an unquoted number as a float, and would print 20260101 as 2.0260101e+07. */}}
{{- define "tagma.tag" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion }}
{{- if not (kindIs "float64" $tag) }}
{{- $tag }}
{{- else if lt $tag 1e15 }}
{{- toJson $tag }}
{{- else }}
{{- fail "image.tag was read as a number, and has lost digits; put it in quotes, or use --set-string" }}
{{- end }}
{{- end }}

{{- /* The image and the restrictions of every container. */}}
{{- define "tagma.container" -}}
image: "{{ .Values.image.repository }}:{{ include "tagma.tag" . }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- /* What the pods of the nodes, the gateways and the backups have in common. */}}
{{- define "tagma.pod" -}}
automountServiceAccountToken: false
# Service links would define TAGMA_ variables, which tagma reads as flags.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # The default makes the private key group-writable at each mount, which a node refuses.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- /* Appends the items of a list of the values to a list of a template. */}}
{{- define "tagma.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- /* For containers that reach S3. Go adds SSL_CERT_DIR to the image's public authorities. */}}
{{- define "tagma.caEnv" -}}
{{- if .Values.caBundle }}
- {name: SSL_CERT_DIR, value: /etc/tagma/ca}
{{- end }}
{{- end }}

{{- define "tagma.caMount" -}}
{{- if .Values.caBundle }}
- {name: ca, mountPath: /etc/tagma/ca, readOnly: true}
{{- end }}
{{- end }}

{{- define "tagma.caVolume" -}}
{{- if .Values.caBundle }}
- {name: ca, configMap: {name: "{{ .Release.Name }}-ca"}}
{{- end }}
{{- end }}
