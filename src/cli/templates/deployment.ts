// The deployment files of the default project.

export const DEPLOYMENT_FILES: Readonly<Record<string, string>> = {
  Dockerfile: `FROM node:22 AS build
WORKDIR /app
COPY package*.json *.tgz ./
RUN npm ci
COPY . .
RUN npm run build && npm prune --omit=dev

FROM node:22-slim
WORKDIR /app
COPY --from=build /app/package.json ./
COPY --from=build /app/node_modules node_modules
COPY --from=build /app/dist dist
# Without DATABASE_URL, the workflows are stored here. Mount a persistent volume.
RUN mkdir -m 1777 .pulsework
VOLUME /app/.pulsework
USER node
ENV NODE_ENV=production PULSEWORK_CONFIG=dist/pulsework.config.js
EXPOSE 8081
# Started without npm or a shell, so that the worker receives SIGTERM.
CMD ["node_modules/.bin/pulsework", "run", "--health-host", "0.0.0.0"]
`,
  '.dockerignore': 'node_modules\ndist\n.env\n.git\n.pulsework\n',
  'deploy/kubernetes.yaml': `# Set the image, and create two secrets with PULSAR_URL, DATABASE_URL and any other PULSAR_* settings:
# - "worker" holds the worker's credentials.
# - "worker-admin" holds an administrator's, and PULSAR_ADMIN_URL.

# Creates the topics, subscriptions and tables. If the worker has roles of its own,
# add "--role ROLE" to provision and "--grant ROLE" to migrate.
apiVersion: batch/v1
kind: Job
metadata:
  name: worker-setup
spec:
  # A finished job must be gone before the next release can apply this file.
  ttlSecondsAfterFinished: 60
  template:
    spec:
      restartPolicy: OnFailure
      containers:
        - name: provision
          image: my-worker
          command: [node_modules/.bin/pulsework, provision]
          envFrom: [{ secretRef: { name: worker-admin } }]
        - name: migrate
          image: my-worker
          command: [node_modules/.bin/pulsework, migrate]
          envFrom: [{ secretRef: { name: worker-admin } }]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
spec:
  # To autoscale, use: max by (pulsework_handler) (pulsework_subscription_backlog)
  replicas: 2
  selector:
    matchLabels: { app: worker }
  template:
    metadata:
      labels: { app: worker }
      annotations: { prometheus.io/scrape: 'true', prometheus.io/port: '8081' }
    spec:
      # Longer than drainDeadlineMs, which is 30 s by default.
      terminationGracePeriodSeconds: 40
      containers:
        - name: worker
          image: my-worker
          envFrom: [{ secretRef: { name: worker } }]
          env:
            # Required, because each pod would otherwise keep its workflows in its own SQLite file.
            - name: DATABASE_URL
              valueFrom: { secretKeyRef: { name: worker, key: DATABASE_URL } }
          ports: [{ name: health, containerPort: 8081 }]
          resources:
            requests: { cpu: 250m, memory: 256Mi }
          startupProbe:
            httpGet: { path: /livez, port: health }
            periodSeconds: 5
            failureThreshold: 24
          livenessProbe:
            httpGet: { path: /livez, port: health }
            timeoutSeconds: 5
          # /readyz fails on every worker during an outage, which would block the rollout of a fix.
          readinessProbe:
            httpGet: { path: /runningz, port: health }
            timeoutSeconds: 5
`,
  'deploy/alerts.yaml': `# Prometheus alerting rules. Add this file to "rule_files".
groups:
  - name: pulsework
    rules:
      - alert: PulseworkWorkerStalled
        expr: max by (pulsework_stall_kind) (pulsework_stalls) > 0
        for: 5m
        annotations: { summary: A worker is stalled }
      - alert: PulseworkSubscriptionDegraded
        expr: max by (pulsework_handler) (pulsework_subscription_degraded) > 0
        for: 5m
        annotations: { summary: A subscription needs attention }
      - alert: PulseworkSubscriptionPaused
        expr: max by (pulsework_handler, pulsework_pause_reason) (pulsework_subscription_paused) > 0
        for: 5m
        annotations: { summary: A subscription is paused }
      - alert: PulseworkMessageFailing
        expr: max by (pulsework_handler) (pulsework_failure_oldest_age) > 3600
        for: 5m
        annotations: { summary: A message has been failing for an hour }
      - alert: PulseworkHandlerHanging
        expr: max by (pulsework_handler) (pulsework_run_oldest_age) > 300
        for: 5m
        annotations: { summary: A handler hangs }
      - alert: PulseworkDeadLetters
        expr: increase(pulsework_dead_letters_total[10m]) > 0 or pulsework_dead_letters_total unless pulsework_dead_letters_total offset 10m
        annotations: { summary: Messages were dead-lettered }
      - alert: PulseworkOutboxBehind
        expr: max by (pulsework_outbox_store) (pulsework_outbox_oldest_age) > 60
        for: 5m
        annotations: { summary: The outbox is behind }
      - alert: PulseworkOutboxWithoutRelay
        expr: sum by (pulsework_outbox_store) (pulsework_outbox_leading) < 1
        for: 5m
        annotations: { summary: No worker runs the outbox relay }
      - alert: PulseworkOutboxRejected
        expr: sum by (pulsework_outbox_store) (pulsework_outbox_refused) > 0
        for: 5m
        annotations: { summary: The broker rejected an outbox message }
      - alert: PulseworkWorkflowStuck
        expr: max by (pulsework_workflow_name) (pulsework_workflows_open{pulsework_workflow_status!="running"}) > 0
        for: 5m
        annotations: { summary: A workflow is stuck or blocked }
`,
};
