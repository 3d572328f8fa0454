# An application with its own gateway, which serves etcd's API at 127.0.0.1:2379.
# Replace both images. See docs/operating/containers.md.
# All pods that mount one Secret share its client key. Give each application its own,
# and see docs/operating/plan.md#many-clients for the nodes' capacity.
apiVersion: v1
kind: Pod
metadata:
  name: app
spec:
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  initContainers:
    - name: gateway
      image: tagma:0.9.0
      restartPolicy: Always # a sidecar: it starts before the application and stops after it
      args: [gateway, --dir=/etc/tagma/client, "--metrics=[$(POD_IP)]:2381", --log-format=json]
      env:
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
      ports:
        - {name: metrics, containerPort: 2381}
      startupProbe:
        httpGet: {path: /readyz, port: metrics}
        periodSeconds: 2
        failureThreshold: 150
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: client, mountPath: /etc/tagma/client, readOnly: true}
        - {name: tmp, mountPath: /tmp} # for snapshots
  containers:
    - name: app
      image: your-application
      env:
        - {name: ETCD_ENDPOINTS, value: "http://127.0.0.1:2379"}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
  volumes:
    - name: client
      secret: {secretName: tagma-client, defaultMode: 0440}
    - name: tmp
      emptyDir: {}
