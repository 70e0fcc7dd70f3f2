apiVersion: apps/v1
kind: Deployment
metadata:
  name: celadon
  labels: {app.kubernetes.io/name: celadon}
spec:
  replicas: 2 # omit this line if an autoscaler sets the count
  selector:
    matchLabels: {app.kubernetes.io/name: celadon}
  template:
    metadata:
      labels: {app.kubernetes.io/name: celadon}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9181"
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: replay
    spec:
      terminationGracePeriodSeconds: 45 # longer than `drain` in bridge.yaml
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        # fsGroup: 65532 # makes a volume at /var/lib/celadon writable; OpenShift sets its own value, and rejects this one
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: bridge
          image: celadon
          args: [bridge, --watch, /etc/celadon/bridge.yaml]
          env:
            - {name: CREDENTIALS_DIRECTORY, value: /run/credentials} # OpenShift has its own /run/secrets
          ports:
            - {name: probes, containerPort: 9181}
          startupProbe: # for ever: a bridge whose broker is down waits for it
            httpGet: {path: /startupz, port: probes}
            periodSeconds: 2
            failureThreshold: 2000000000
          livenessProbe:
            httpGet: {path: /livez, port: probes}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: probes}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            # `mem_max`, 128 MiB by default, 80 MiB for inbound routes, and 32 MiB; for each route with jq, add 150 times its `max_message`, at most 1Gi
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: configuration, mountPath: /etc/celadon, readOnly: true}
            - {name: secrets, mountPath: /run/credentials, readOnly: true}
            - {name: replay, mountPath: /var/tmp} # for the temporary file of a long replay
      volumes:
        - name: configuration
          configMap: {name: celadon}
        - name: secrets
          secret: {secretName: celadon}
        - name: replay
          emptyDir: {}
