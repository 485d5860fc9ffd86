// A Kubernetes API server with its etcd, on loopback. It has no controllers or nodes, so nothing is scheduled.
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePorts } from '../../support/servers/real-pulsar/free-ports.js';

const START_LIMIT_MS = 300_000;

export function missingPrograms(): string | undefined {
  const missing = ['etcd', 'kube-apiserver', 'kubectl'].filter((name) => spawnSync(name, ['--help']).error);
  if (missing.length === 0) return undefined;
  return `${missing.join(', ')} not found; install kubernetes-server, kubernetes-client and etcd from conda-forge`;
}

export class ApiServer {
  readonly #folder: string = mkdtempSync(join(tmpdir(), 'pulsework-kubernetes-'));
  readonly #children: ChildProcess[] = [];

  async start(): Promise<void> {
    const [clientPort, peerPort, port] = await freePorts(3);
    const etcd = `http://127.0.0.1:${clientPort}`;
    const peer = `http://127.0.0.1:${peerPort}`;
    const token = randomUUID();
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2_048 });
    this.#write('key.pem', privateKey.export({ type: 'pkcs1', format: 'pem' }));
    this.#write('tokens.csv', `${token},admin,admin,system:masters\n`);
    const cluster = { server: `https://127.0.0.1:${port}`, 'certificate-authority': 'certs/apiserver.crt' };
    const config = {
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'test', user: { token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      'current-context': 'test',
    };
    this.#write('kubeconfig', JSON.stringify(config));
    this.#spawn('etcd', {
      'data-dir': 'etcd-data',
      'listen-client-urls': etcd,
      'advertise-client-urls': etcd,
      'listen-peer-urls': peer,
      'initial-advertise-peer-urls': peer,
      'initial-cluster': `default=${peer}`,
    });
    this.#spawn('kube-apiserver', {
      'etcd-servers': etcd,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      'endpoint-reconciler-type': 'none',
      'secure-port': port,
      'cert-dir': 'certs',
      'token-auth-file': 'tokens.csv',
      'service-account-issuer': cluster.server,
      'service-account-key-file': 'key.pem',
      'service-account-signing-key-file': 'key.pem',
      'service-cluster-ip-range': '10.0.0.0/24',
    });
    const deadlineMs = performance.now() + START_LIMIT_MS;
    while (!this.kubectl(['get', '--raw', '/readyz']).isOk) {
      if (performance.now() > deadlineMs || this.#children.some(({ exitCode }) => exitCode !== null)) {
        throw new Error(
          `the API server did not start: ${readFileSync(join(this.#folder, 'log'), 'utf8').slice(-2_000)}`,
        );
      }
      await sleep(1_000);
    }
  }

  kubectl(
    args: readonly string[],
    input = '',
  ): { readonly isOk: boolean; readonly stdout: string; readonly stderr: string } {
    const own = ['--kubeconfig=kubeconfig', '--cache-dir=cache'];
    const { status, stdout, stderr } = spawnSync('kubectl', [...own, ...args], {
      cwd: this.#folder,
      input,
      encoding: 'utf8',
    });
    return { isOk: status === 0, stdout, stderr };
  }

  async stop(): Promise<void> {
    for (const child of this.#children) if (child.kill('SIGKILL')) await once(child, 'exit');
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #write(file: string, text: string): void {
    writeFileSync(join(this.#folder, file), text);
  }

  #spawn(program: string, flags: Readonly<Record<string, unknown>>): void {
    const log = openSync(join(this.#folder, 'log'), 'a');
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${String(value)}`);
    this.#children.push(spawn(program, args, { cwd: this.#folder, stdio: ['ignore', log, log] }));
  }
}
