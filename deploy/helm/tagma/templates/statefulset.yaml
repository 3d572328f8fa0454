apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "tagma.metadata" . | nindent 2 }}
spec:
  serviceName: {{ .Release.Name | quote }}
  replicas: {{ .Values.replicas }}
  # No pod is ready until a quorum runs.
  podManagementPolicy: Parallel
  # With that policy a rolling update deletes pods while others are down, and ignores the
  # disruption budget. Evict the pods instead: see docs/operating/containers.md.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "tagma.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tagma.labels" . | nindent 8 }}
      annotations:
        checksum/config: {{ toYaml .Values.config | sha256sum | quote }}
    spec:
      automountServiceAccountToken: false
      # Service links would define TAGMA_ variables, which tagma reads as flags.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # The default makes the private key group-writable at each mount, which a node refuses.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- if .Values.onePodPerHost }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "tagma.labels" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zoneSpread }}
          labelSelector:
            matchLabels: {{- include "tagma.labels" . | nindent 14 }}
      # Only this container sees the keys. It mounts the whole volume, because a subPath
      # mount would never show a Secret that is created later. It is retried until then.
      initContainers:
        - name: identity
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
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
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/tagma}
            - {name: config, mountPath: /etc/tagma/config, readOnly: true}
            - {name: identities, mountPath: /etc/tagma/identities, readOnly: true}
      containers:
        - name: node
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - start
            - /var/lib/tagma/node
            - --config=/etc/tagma/config/node.yaml
            - --listen=[$(POD_IP)]:{{ .Values.ports.node }}
            - --metrics=[$(POD_IP)]:{{ .Values.ports.metrics }}
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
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
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/tagma}
            - {name: config, mountPath: /etc/tagma/config, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ .Release.Name | quote }}}
        - name: identities
          projected:
            defaultMode: 0440
            sources:
              {{- range $i := until (int .Values.replicas) }}
              - secret:
                  name: {{ $.Release.Name }}-node-{{ $i }}
                  # A missing Secret must not keep the other pods from starting, and only
                  # nodes that joined later have the files "epochs" and "directory".
                  optional: true
                  items:
                    {{- range list "key.pem" "genesis.json" "FORMAT" "epochs" "directory" }}
                    - {key: {{ . }}, path: {{ $.Release.Name }}-{{ $i }}/{{ . }}}
                    {{- end }}
              {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
