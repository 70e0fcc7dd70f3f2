apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders-worker
  labels: {app.kubernetes.io/name: orders-worker}
spec:
  replicas: 2 # omit this line if an autoscaler sets the count
  selector:
    matchLabels: {app.kubernetes.io/name: orders-worker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: orders-worker}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9191"
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: tmp
    spec:
      terminationGracePeriodSeconds: 45 # at least 15 s above --timeout
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true # the image needs a numeric USER
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          image: shop
          command: [python3, -m, celadon, worker] # without a shell, which would not forward SIGTERM
          args:
            - jobs:handle
            - --queue=orders
            - --quorum
            - --max-attempts=500
            - --timeout=20s
            - --http=0.0.0.0:9191
          envFrom:
            - secretRef: {name: orders-worker} # CELADON_URL
          ports:
            - {name: probes, containerPort: 9191}
          startupProbe: # the port opens after the application's import, also while the broker is down
            httpGet: {path: /livez, port: probes}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: probes}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: probes}
            timeoutSeconds: 5
          resources: # these depend on your application
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {}
