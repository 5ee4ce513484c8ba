# nuncio on Kubernetes: two workers, and a daily job that deletes old data. See docs/operations/deploy.md.
#
#   kubectl create namespace nuncio
#   kubectl -n nuncio create secret generic nuncio --from-env-file=nuncio.env    # NAME=VALUE, without quotes
#   kubectl -n nuncio apply -f kubernetes.yaml
#
# Fill in your image and channels first. Postgres and RabbitMQ are not included. Workers read the configuration and the
# secret only at startup, so after changing either:
#
#   kubectl -n nuncio rollout restart deployment/nuncio
#
# Before you change the image to a new release, scale to zero and take a backup: see docs/operations/upgrading.md.

apiVersion: v1
kind: ConfigMap
metadata:
  name: nuncio
  labels: { app.kubernetes.io/name: nuncio }
data:
  nuncio.toml: |
    shutdown_delay = "10s"                  # a stopping pod serves until the Service no longer routes to it

    [database]
    url = "env:NUNCIO_DATABASE_URL"         # postgres://user:password@host/name?sslmode=verify-full

    [broker]
    url = "env:NUNCIO_AMQP_URL"             # amqps://user:password@host1,host2,host3/vhost

    [suppression]
    key = "env:NUNCIO_SUPPRESSION_KEY"      # openssl rand -hex 32. Back it up: once used, it is required
    key_optional = true                     # start without it, until the ledger has been sealed with it

    [retention]
    prune_every = false                     # the CronJob below prunes
    quarantine = "90d"                      # delete quarantined messages, although they were never sent

    [http]
    listen = "0.0.0.0:8080"

    # The HTTP API. Replace the zeros, which match no token, with the output of `nuncio token NAME`.
    [intake]
    listen = "0.0.0.0:8082"
    [intake.tokens.app]
    sha256 = "0000000000000000000000000000000000000000000000000000000000000000"

    # SMTP submission, with the same tokens and the certificate in the Secret nuncio-smtp: docs/guides/smtp.md
    # [intake.smtp]
    # listen = "0.0.0.0:2525"
    # tls = { certificate = "/etc/nuncio-smtp/tls.crt", key = "/etc/nuncio-smtp/tls.key" }
    # require_tls = false                   # instead of `tls`, if a service mesh encrypts the traffic

    # Delivery receipts, through your ingress: docs/guides/receipts.md
    # [receipts]
    # listen = "0.0.0.0:8081"
    # url = "https://hooks.example.com"

    # For operators: kubectl -n nuncio port-forward deployment/nuncio 8083, then http://127.0.0.1:8083
    [console]

    [log]
    format = "json"

    # Describe your channels and providers: docs/reference/configuration.md
    [channels.sms]
    kind = "sms"
    purpose = "transactional"
    providers = ["twilio"]
    from = "+15005550006"

    # Login codes need their own channel and number: docs/guides/login-codes.md
    # [channels.sms-codes]
    # kind = "sms"
    # purpose = "codes"
    # providers = ["twilio"]
    # from = "+15005550010"
    # ignores_suppression = true            # an opt-out must not lock anyone out

    [providers.twilio]
    kind = "twilio"
    account_sid = "AC0123456789abcdef0123456789abcdef"
    secret = "env:TWILIO_AUTH_TOKEN"
    resend_absent = true
---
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
          image: nuncio:0.10.0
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
            - { name: smtp, mountPath: /etc/nuncio-smtp, readOnly: true }
      volumes:
        - name: config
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
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nuncio-prune
  labels: { app.kubernetes.io/name: nuncio-prune }
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels: { app.kubernetes.io/name: nuncio-prune }
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: prune
              image: nuncio:0.10.0
              args: [prune, --config, /etc/nuncio/nuncio.toml]
              envFrom: [secretRef: { name: nuncio }]
              resources:
                requests: { cpu: 50m, memory: 64Mi }
                limits: { memory: 256Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts: [{ name: config, mountPath: /etc/nuncio, readOnly: true }]
          volumes:
            - name: config
              configMap: { name: nuncio }
