# Two workers. kustomization.yaml sets their image, and generates their ConfigMap.

apiVersion: apps/v1
kind: Deployment
metadata:
  name: nuncio
  labels: { app.kubernetes.io/name: nuncio }
spec:
  replicas: 2
  selector:
    matchLabels: { app.kubernetes.io/name: nuncio }
  strategy:
    # A new worker is ready before an old one stops. A new release waits for the old one to stop, so its rollout would
    # never finish.
    type: RollingUpdate
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  template:
    metadata:
      labels: { app.kubernetes.io/name: nuncio }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
    spec:
      # Must exceed shutdown_delay plus shutdown_grace (25s) plus 3 s. Requests that are interrupted end up in doubt.
      terminationGracePeriodSeconds: 40
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: nuncio }
      containers:
        - name: nuncio
          image: nuncio
          args: [run, --config, /etc/nuncio/nuncio.toml]
          envFrom: [secretRef: { name: nuncio }]
          ports:
            - { name: http, containerPort: 8080 }
            - { name: receipts, containerPort: 8081 }
            - { name: intake, containerPort: 8082 }
            - { name: smtp, containerPort: 2525 }
          # Ready means that the database is writable and the listeners serve, so the Service keeps its endpoints while
          # RabbitMQ is down. If you use no HTTP API, SMTP or receipts, probe /readyz: a rollout then also waits
          # until every queue is consumed. Liveness checks neither, because a restart would not help.
          readinessProbe:
            httpGet: { path: /readyz/listeners, port: http }
            periodSeconds: 5
          livenessProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # No CPU limit: a throttled worker loses its leases.
          resources:
            requests: { cpu: 250m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/nuncio, readOnly: true }
            # A ConfigMap has no folders, so its files appear a second time here.
            - { name: templates, mountPath: /etc/nuncio/templates, readOnly: true }
            - { name: smtp, mountPath: /etc/nuncio-smtp, readOnly: true }
      volumes:
        - name: config
          configMap: { name: nuncio }
        - name: templates
          configMap: { name: nuncio }
        - name: smtp
          secret: { secretName: nuncio-smtp, optional: true }
---
apiVersion: v1
kind: Service
metadata:
  name: nuncio
  labels: { app.kubernetes.io/name: nuncio }
spec:
  selector: { app.kubernetes.io/name: nuncio }
  ports:
    - { name: http, port: 8080, targetPort: http }
    - { name: receipts, port: 8081, targetPort: receipts }
    - { name: intake, port: 8082, targetPort: intake }
    - { name: smtp, port: 2525, targetPort: smtp }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: nuncio
  labels: { app.kubernetes.io/name: nuncio }
spec:
  maxUnavailable: 1
  # A worker that is waiting for the database must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app.kubernetes.io/name: nuncio }
