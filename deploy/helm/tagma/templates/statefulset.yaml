{{- include "tagma.checkZones" . }}
{{- $restore := include "tagma.restoreStorage" . | fromYaml }}
{{- range $set := include "tagma.nodeSets" . | fromYamlArray }}
{{- with $ }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $set.name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "tagma.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name | quote }}
  replicas: {{ len $set.nodes }}
  # No pod is ready until a quorum runs.
  podManagementPolicy: Parallel
  # With that policy a rolling update deletes pods while others are down, and ignores the
  # disruption budget. Evict the pods instead: see docs/operating/containers.md.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "tagma.setLabels" (list . $set) | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tagma.setLabels" (list . $set) | nindent 8 }}
      annotations: {{- include "tagma.nodeAnnotations" . | nindent 8 }}
    spec:
      {{- if and (.Values.restore).url .Values.backup.serviceAccountName }}
      serviceAccountName: {{ quote .Values.backup.serviceAccountName }}
      {{- end }}
      {{- include "tagma.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      {{- if or $set.zone .Values.onePodPerHost }}
      affinity:
        {{- with $set.zone }}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: topology.kubernetes.io/zone, operator: In, values: [{{ quote . }}]}
        {{- end }}
        {{- if .Values.onePodPerHost }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "tagma.labels" . | nindent 18 }}
        {{- end }}
      {{- end }}
      {{- if not $set.zone }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zoneSpread }}
          labelSelector:
            matchLabels: {{- include "tagma.labels" . | nindent 14 }}
      {{- end }}
      # Only this container sees the keys. It mounts the whole volume, because a subPath
      # mount would never show a Secret that is created later. It is retried until then.
      initContainers:
        - name: identity
          {{- include "tagma.container" . | nindent 10 }}
          args:
            - start
            - /var/lib/tagma/node
            - --config=/etc/tagma/config/node.yaml
            - --identity=/etc/tagma/identities/$(POD_NAME)
            - --install-only
            {{- with .Values.bootstrapUntil }}
            - --bootstrap-until={{ . }}
            {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/tagma}
            - {name: config, mountPath: /etc/tagma/config, readOnly: true}
            - {name: identities, mountPath: /etc/tagma/identities, readOnly: true}
        {{- with (.Values.restore).url }}
        # This gives the new node directory its first state. It never overwrites a store.
        - name: restore
          {{- include "tagma.container" $ | nindent 10 }}
          args:
            - restore
            - {{ quote . }}
            - --dir=/var/lib/tagma/node
            - --proposal=/etc/tagma/restore/restore.txt
            {{- if $.Values.restore.encrypted }}
            - --identity=/etc/tagma/restore/backup.key
            {{- end }}
            {{- include "tagma.items" $.Values.restore.extraArgs | indent 12 }}
          env:
            - {name: TMPDIR, value: /var/lib/tagma}
            {{- include "tagma.caEnv" $ | indent 12 }}
          {{- with $.Values.backup.s3SecretName }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          resources: {{ toJson $.Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/tagma}
            - {name: restore, mountPath: /etc/tagma/restore, readOnly: true}
            {{- include "tagma.caMount" $ | indent 12 }}
            {{- include "tagma.items" $restore.mounts | indent 12 }}
        {{- end }}
      containers:
        - name: node
          {{- include "tagma.container" . | nindent 10 }}
          args:
            - start
            - /var/lib/tagma/node
            - --config=/etc/tagma/config/node.yaml
            # On all addresses, because `kubectl port-forward` connects to loopback.
            - --listen=:{{ .Values.ports.node }}
            - --metrics=:{{ .Values.ports.metrics }}
          ports:
            - {name: node, containerPort: {{ .Values.ports.node }}}
            - {name: metrics, containerPort: {{ .Values.ports.metrics }}}
          # The listener opens after recovery, migration or rejoining; allow an hour.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 720
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 3
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 3
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/tagma}
            - {name: config, mountPath: /etc/tagma/config, readOnly: true}
            {{- include "tagma.items" .Values.extraVolumeMounts | indent 12 }}
      volumes:
        - name: config
          configMap: {name: {{ .Release.Name | quote }}}
        - name: identities
          projected:
            defaultMode: 0440
            sources:
              {{- range $pod, $node := $set.nodes }}
              - secret:
                  name: {{ $.Release.Name }}-node-{{ $node }}
                  # A missing Secret must not keep the other pods from starting, and only
                  # nodes that joined later have the files "epochs" and "directory".
                  optional: true
                  items:
                    {{- range list "key.pem" "genesis.json" "FORMAT" "epochs" "directory" }}
                    - {key: {{ . }}, path: {{ $set.name }}-{{ $pod }}/{{ . }}}
                    {{- end }}
              {{- end }}
        {{- if (.Values.restore).url }}
        - name: restore
          secret: {secretName: "{{ .Release.Name }}-restore", defaultMode: 0440}
        {{- include "tagma.caVolume" . | indent 8 }}
        {{- include "tagma.items" $restore.volumes | indent 8 }}
        {{- end }}
        {{- include "tagma.items" .Values.extraVolumes | indent 8 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
{{- end }}
{{- end }}
