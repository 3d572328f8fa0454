{{- /* With the nodes' labels, their Service and their disruption budget would count these pods. */}}
{{- define "tagma.gatewayLabels" -}}
app.kubernetes.io/name: tagma-gateway
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "tagma.gatewayMetadata" -}}
name: "{{ .Release.Name }}-gateway"
namespace: {{ .Release.Namespace | quote }}
labels: {{- include "tagma.gatewayLabels" . | nindent 2 }}
{{- end }}

{{- if (.Values.gateway).enabled }}
{{- $gateway := .Values.gateway }}
{{- $name := printf "%s-gateway" .Release.Name }}
{{- $url := $gateway.advertise | default (printf "https://%s.%s.svc:%d" $name .Release.Namespace (int .Values.ports.gateway)) }}
{{- /* The values of an earlier release have neither gateway.dynamodb nor its port. */}}
{{- $dynamodb := ternary $gateway.dynamodb dict (($gateway.dynamodb).enabled | default false) }}
{{- $dynamodbPort := .Values.ports.dynamodb | default 8000 }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "tagma.gatewayMetadata" . | nindent 2 }}
data:
  gateway.yaml: | {{- toYaml $gateway.config | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata: {{- include "tagma.gatewayMetadata" . | nindent 2 }}
  annotations: {{ toJson $gateway.service.annotations }}
spec:
  type: {{ $gateway.service.type }}
  {{- with $gateway.service.clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  selector: {{- include "tagma.gatewayLabels" . | nindent 4 }}
  ports:
    {{- if not $dynamodb.only }}
    - {name: etcd, port: {{ .Values.ports.gateway }}}
    {{- end }}
    {{- if $dynamodb.enabled }}
    - {name: dynamodb, port: {{ $dynamodbPort }}}
    {{- end }}
---
# The metrics have a Service of their own, because the other one may be a load balancer.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tagma.name" (list . "-gateway-metrics" 63) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "tagma.gatewayLabels" . | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- include "tagma.gatewayLabels" . | nindent 4 }}
  ports:
    - {name: metrics, port: {{ .Values.ports.gatewayMetrics }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "tagma.gatewayMetadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "tagma.gatewayLabels" . | nindent 6 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "tagma.gatewayMetadata" . | nindent 2 }}
spec:
  replicas: {{ $gateway.replicas }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {{- include "tagma.gatewayLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tagma.gatewayLabels" . | nindent 8 }}
      annotations:
        checksum/config: {{ toYaml $gateway.config | sha256sum | quote }}
        {{- with $gateway.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "tagma.pod" . | nindent 6 }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zoneSpread }}
          # An upgrade must not count the pods that it is about to replace.
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {{- include "tagma.gatewayLabels" . | nindent 14 }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {{- include "tagma.gatewayLabels" . | nindent 14 }}
      containers:
        - name: gateway
          {{- include "tagma.container" . | nindent 10 }}
          args:
            - gateway
            - --config=/etc/tagma/config/gateway.yaml
            - --dir=/etc/tagma/client
            - --listen={{ if $dynamodb.only }}none{{ else }}:{{ .Values.ports.gateway }}{{ end }}
            - --metrics=:{{ .Values.ports.gatewayMetrics }}
            {{- if not $dynamodb.only }}
            # Clients that follow the member list must stay with the Service: pods come and go.
            - --advertise={{ $url }}
            {{- end }}
            - --cert=/etc/tagma/tls/tls.crt
            - --cert-key=/etc/tagma/tls/tls.key
            {{- if and $gateway.clientCertificates (not $dynamodb.only) }}
            - --cacert=/etc/tagma/tls/ca.crt
            {{- end }}
            {{- if $dynamodb.enabled }}
            - --dynamodb-listen=:{{ $dynamodbPort }}
            {{- end }}
            {{- range $dynamodb.secretNames }}
            - --dynamodb-key=/etc/tagma/dynamodb/{{ . }}
            {{- end }}
          ports:
            {{- if not $dynamodb.only }}
            - {name: etcd, containerPort: {{ .Values.ports.gateway }}}
            {{- end }}
            {{- if $dynamodb.enabled }}
            - {name: dynamodb, containerPort: {{ $dynamodbPort }}}
            {{- end }}
            - {name: metrics, containerPort: {{ .Values.ports.gatewayMetrics }}}
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 3
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 3
          {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
          # The Service may send new connections for a moment after the pod is deleted.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          {{- end }}
          resources: {{ toJson $gateway.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/tagma/config, readOnly: true}
            - {name: client, mountPath: /etc/tagma/client, readOnly: true}
            - {name: tls, mountPath: /etc/tagma/tls, readOnly: true}
            - {name: tmp, mountPath: /tmp} # for snapshots
            {{- range $i, $secret := $dynamodb.secretNames }}
            - {name: dynamodb-{{ $i }}, mountPath: /etc/tagma/dynamodb/{{ $secret }}, readOnly: true}
            {{- end }}
            {{- include "tagma.items" $gateway.extraVolumeMounts | indent 12 }}
      volumes:
        - name: config
          configMap: {name: {{ quote $name }}}
        - name: client
          secret: {secretName: {{ $gateway.secretName | default (printf "%s-client" .Release.Name) | quote }}, defaultMode: 0440}
        - name: tls
          secret: {secretName: {{ $gateway.tlsSecretName | default (printf "%s-tls" $name) | quote }}, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
        {{- range $i, $secret := $dynamodb.secretNames }}
        - name: dynamodb-{{ $i }}
          secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
        {{- end }}
        {{- include "tagma.items" $gateway.extraVolumes | indent 8 }}
{{- end }}
