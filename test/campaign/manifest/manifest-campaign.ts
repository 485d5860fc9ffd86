// `manifest`: two releases of the manifest that `pulsework init` writes, in a namespace at the `restricted` level.
import { NPM } from '../../../src/tools/cli/package-managers.js';
import { deploymentFiles } from '../../../src/tools/cli/templates/deployment.js';
import type { Campaign } from '../campaign.js';
import { ApiServer, missingPrograms } from './api-server.js';

const MANIFEST = deploymentFiles(NPM)['deploy/kubernetes.yaml']!;

interface Workload {
  readonly kind: string;
  readonly spec: { readonly template: { readonly spec: object } };
}

class ManifestCampaign implements Campaign {
  readonly name = 'manifest';
  readonly says = 'applies two releases of the Kubernetes manifest to a real API server at the "restricted" level';
  readonly defaultRuns = 1;
  readonly runLimitMs = 300_000;
  #server: ApiServer | undefined;
  #admittedPods = 0;

  async setUp(): Promise<string | undefined> {
    const missing = missingPrograms();
    if (missing === undefined) await (this.#server = new ApiServer()).start();
    return missing;
  }

  async tearDown(): Promise<void> {
    await this.#server?.stop();
  }

  summary(): string {
    return `${this.#admittedPods} pods admitted`;
  }

  async run(seed: number): Promise<readonly string[]> {
    const namespace = `release-${seed}`;
    const violations: string[] = [];
    const attempt = (args: readonly string[], input?: string) =>
      this.#server!.kubectl(['--namespace', namespace, ...args], input);
    const kubectl = (args: readonly string[], input?: string): string => {
      const { isOk, stdout, stderr } = attempt(args, input);
      if (!isOk || stderr !== '') violations.push(`kubectl ${args.join(' ')}: ${stderr.trim().slice(0, 600)}`);
      return stdout;
    };
    kubectl(['create', 'namespace', namespace]);
    const levels = ['enforce', 'warn'].map((mode) => `pod-security.kubernetes.io/${mode}=restricted`);
    kubectl(['label', 'namespace', namespace, ...levels]);
    kubectl(['create', 'serviceaccount', 'default']);
    if (!attempt(['run', 'unrestricted', '--image=my-worker']).stderr.includes('violates PodSecurity')) {
      violations.push('the API server does not enforce the level');
    }

    for (const image of ['my-worker:1', 'my-worker:2']) {
      kubectl(['apply', '--validate=strict', '-f', '-'], MANIFEST.replaceAll('my-worker', image));
      const { items } = JSON.parse(kubectl(['get', 'deployments,jobs', '-o', 'json'])) as { items: Workload[] };
      for (const { kind, spec } of items) {
        // The level is enforced on pods, which a controller would create from this template.
        const pod = JSON.stringify({
          apiVersion: 'v1',
          kind: 'Pod',
          metadata: { generateName: 'pod-' },
          spec: spec.template.spec,
        });
        if (kubectl(['create', '-f', '-'], pod).includes('created')) this.#admittedPods += 1;
        if (pod.match(/my-worker:\d/g)?.every((each) => each === image) !== true) {
          violations.push(`the ${kind} does not run ${image}`);
        }
        if (pod.includes('/livez') && /initContainers|worker-admin/.test(pod)) {
          violations.push("the worker's pod depends on the setup, so it cannot start while the admin API is down");
        }
      }
      for (const command of ['provision', 'migrate']) {
        if (!JSON.stringify(items).includes(`pulsework","${command}"`)) {
          violations.push(`${image} does not run ${command}`);
        }
      }
    }
    return violations;
  }
}

export const manifestCampaign: Campaign = new ManifestCampaign();
