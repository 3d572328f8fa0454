{{- if (.Values.serviceMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "tagma.metadata" . | nindent 2 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [tagma, tagma-gateway]}
  endpoints:
    - port: metrics
      interval: {{ quote .Values.serviceMonitor.interval }}
      relabelings:
        # The alerts expect one job for each cluster, and the role of each target.
        - sourceLabels: [__meta_kubernetes_service_label_app_kubernetes_io_name]
          targetLabel: job
          replacement: "{{ .Release.Namespace }}/{{ .Release.Name }}/$1"
        {{- range $service, $role := dict "tagma" "node" "tagma-gateway" "gateway" }}
        - sourceLabels: [__meta_kubernetes_service_label_app_kubernetes_io_name]
          regex: {{ $service }}
          targetLabel: tagma_role
          replacement: {{ $role }}
        {{- end }}
        # A pod's address changes at each restart, but its name does not.
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
{{- end }}
