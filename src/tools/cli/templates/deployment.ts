// The deployment files of the default project.
import type { PackageManager } from '../package-managers.js';
import { ALERT_RULES } from './alert-rules.js';
import { dockerfileFor } from './dockerfile.js';

const CONTAINER_SECURITY = 'securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }';
const POD_SECURITY =
  'securityContext: { runAsNonRoot: true, runAsUser: 1000, seccompProfile: { type: RuntimeDefault } }';

function setupContainer(command: string): string {
  return `        - name: ${command}
          image: my-worker
          ${CONTAINER_SECURITY}
          command: [node_modules/.bin/pulsework, ${command}]
          envFrom: [{ secretRef: { name: worker-admin } }]`;
}

const kubernetesManifest = (
  manager: PackageManager,
): string => `# Set the image, and create two secrets with PULSAR_URL, DATABASE_URL and any other PULSAR_* settings:
# - "worker" holds the worker's credentials.
# - "worker-admin" holds an administrator's, and PULSAR_ADMIN_URL.
#
# Roll out with "${manager.name} run deploy". It runs the tests and "pulsework rehearse --strict", and stops at an error or a warning.
# Give it PULSAR_URL, PULSAR_ADMIN_URL and the workers' database as DATABASE_URL. A read-only database role is enough.
# If a finding is intended, as on the first deploy, run this once. In the script, the flag would hide later mistakes.
#   ${manager.test} && ${manager.exec} pulsework rehearse --strict --accept NAME && kubectl apply -f deploy/kubernetes.yaml

# Creates the tables, topics and subscriptions for each release. Remove it if your pipeline runs both commands.
# Unlike a Job, it accepts a new release at any time. It is separate, so that workers start while the admin API is down.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker-setup
spec:
  replicas: 1
  selector:
    matchLabels: { app: worker-setup }
  template:
    metadata:
      labels: { app: worker-setup }
    spec:
      terminationGracePeriodSeconds: 1
      ${POD_SECURITY}
      # If the worker has roles of its own, add "--grant ROLE" to migrate and "--role ROLE" to provision.
      initContainers:
${setupContainer('migrate')}
${setupContainer('provision')}
      containers:
        # Starts when both commands have succeeded, which "kubectl rollout status deployment/worker-setup" waits for.
        - name: done
          image: my-worker
          ${CONTAINER_SECURITY}
          command: [sleep, infinity]
          resources:
            requests: { cpu: 1m, memory: 8Mi }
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
      # With the settings of each container, this meets the "restricted" Pod Security level. 1000 is the user "node".
      ${POD_SECURITY}
      containers:
        - name: worker
          image: my-worker
          ${CONTAINER_SECURITY}
          envFrom: [{ secretRef: { name: worker } }]
          env:
            # Required, because the workflows are stored there.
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
`;

export function deploymentFiles(manager: PackageManager): Readonly<Record<string, string>> {
  const dockerfile = dockerfileFor(manager);
  return {
    ...(dockerfile !== undefined && { Dockerfile: dockerfile }),
    '.dockerignore': 'node_modules\ndist\n.env\n.git\n.pulsework\n',
    'deploy/kubernetes.yaml': kubernetesManifest(manager),
    'deploy/alerts.yaml': ALERT_RULES,
  };
}
