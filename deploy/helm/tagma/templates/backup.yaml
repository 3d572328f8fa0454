{{- /* It ends with the list of volume mounts, to which a container may add. */}}
{{- define "tagma.backupContainer" -}}
{{ include "tagma.container" . }}
resources: {{ toJson .Values.backup.resources }}
env:
  - {name: TMPDIR, value: /var/lib/tagma-backup}
  - {name: XDG_CACHE_HOME, value: /var/lib/tagma-backup/cache}
  {{- with .Values.backup.encryptTo }}
  - {name: TAGMA_ENCRYPT_TO, value: {{ join "," . | quote }}}
  {{- end }}
  {{- include "tagma.caEnv" . | indent 2 }}
{{- with .Values.backup.s3SecretName }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
volumeMounts:
  - {name: backups, mountPath: /var/lib/tagma-backup}
  {{- include "tagma.caMount" . | indent 2 }}
  {{- include "tagma.items" .Values.backup.extraVolumeMounts | indent 2 }}
{{- end }}

{{- if .Values.backup.enabled }}
{{- $name := printf "%s-backup" .Release.Name }}
{{- $series := .Values.backup.url | default "/var/lib/tagma-backup/series" }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "tagma.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.storage.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ quote .Values.backup.storage.size }}}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "tagma.name" (list . "-backup" 52) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "tagma.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # With exit code 4 the backup was taken, and another attempt would only find the same damage.
      podFailurePolicy:
        rules:
          - {action: FailJob, onExitCodes: {containerName: backup, operator: In, values: [4]}}
      template:
        metadata:
          # With the nodes' labels, the Service and the disruption budget would count this pod.
          labels:
            app.kubernetes.io/name: tagma-backup
            app.kubernetes.io/instance: {{ .Release.Name | quote }}
          annotations: {{ toJson .Values.backup.podAnnotations }}
        spec:
          restartPolicy: Never
          {{- with .Values.backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          {{- include "tagma.pod" . | nindent 10 }}
          # The backup also checks a 24th of the series. The prune runs only if it has found no damage.
          initContainers:
            {{- if .Values.backup.pruneDamaged }}
            - name: prune-damaged
              args: [backup, prune, {{ quote $series }}, --damaged]
              {{- include "tagma.backupContainer" . | nindent 14 }}
            {{- end }}
            - name: backup
              args: [backup, {{ quote $series }}, --incremental, --dir=/etc/tagma/client]
              {{- include "tagma.backupContainer" . | nindent 14 }}
                - {name: client, mountPath: /etc/tagma/client, readOnly: true}
          containers:
            - name: prune
              args: [backup, prune, {{ quote $series }}, --keep={{ int .Values.backup.keep }}, --keep-daily={{ int .Values.backup.keepDaily }}]
              {{- include "tagma.backupContainer" . | nindent 14 }}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ quote $name }}}
            - name: client
              secret: {secretName: {{ .Values.backup.secretName | default $name | quote }}, defaultMode: 0440}
            {{- include "tagma.caVolume" . | indent 12 }}
            {{- include "tagma.items" .Values.backup.extraVolumes | indent 12 }}
{{- end }}
