apiVersion: v1
kind: ConfigMap
metadata: {{- include "tagma.metadata" . | nindent 2 }}
data:
  node.yaml: | {{- toYaml .Values.config | nindent 4 }}
