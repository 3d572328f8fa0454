{{- define "tagma.backupContainer" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{ toJson .Values.backup.resources }}
env:
  - {name: TMPDIR, value: /var/lib/tagma-backup}
  - {name: XDG_CACHE_HOME, value: /var/lib/tagma-backup/cache}
  {{- with .Values.backup.encryptTo }}
  - {name: TAGMA_ENCRYPT_TO, value: {{ join "," . | quote }}}
  {{- end }}
{{- with .Values.backup.s3SecretName }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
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
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "tagma.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          # With the nodes' labels, the Service and the disruption budget would count this pod.
          labels:
            app.kubernetes.io/name: tagma-backup
            app.kubernetes.io/instance: {{ .Release.Name | quote }}
        spec:
          restartPolicy: Never
          {{- with .Values.backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          automountServiceAccountToken: false
          enableServiceLinks: false
          imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
          nodeSelector: {{ toJson .Values.nodeSelector }}
          tolerations: {{ toJson .Values.tolerations }}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          # The prune runs only after a backup that has succeeded.
          initContainers:
            - name: backup
              args: [backup, {{ quote $series }}, --incremental, --dir=/etc/tagma/client]
              {{- include "tagma.backupContainer" . | nindent 14 }}
              volumeMounts:
                - {name: backups, mountPath: /var/lib/tagma-backup}
                - {name: client, mountPath: /etc/tagma/client, readOnly: true}
          containers:
            - name: prune
              args: [backup, prune, {{ quote $series }}, --keep={{ int .Values.backup.keep }}, --keep-daily={{ int .Values.backup.keepDaily }}]
              {{- include "tagma.backupContainer" . | nindent 14 }}
              volumeMounts:
                - {name: backups, mountPath: /var/lib/tagma-backup}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ quote $name }}}
            - name: client
              secret: {secretName: {{ .Values.backup.secretName | default $name | quote }}, defaultMode: 0440}
{{- end }}
