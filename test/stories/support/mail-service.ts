// A handler that sends mails and is not idempotent, with its workers and an operator's terminal, on real Pulsar.
import {
  consoleLogger,
  defineHandler,
  hours,
  poison,
  retryAfter,
  success,
  topic,
  type HandlerOptions,
  type Transport,
} from 'pulsework';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { runCli, type CliResult } from '../../support/fixtures/run-cli.js';
import type { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';

export const mails = topic<string>('mails');

interface Backlogs {
  readonly subscriptions: Readonly<Record<string, { readonly msgBacklog: number }>>;
}

export class MailService {
  /** What the mail server has received. */
  readonly sent: string[] = [];
  /** How the handler ends a delivery. */
  outcome: 'send' | 'retry' | 'dead-letter' = 'send';
  config: PulseworkConfig;
  readonly #admin: PulsarAdmin;
  readonly #namespace: string;
  readonly #env: Readonly<Record<string, string>>;

  constructor(admin: PulsarAdmin, namespace: string, env: Readonly<Record<string, string>>) {
    this.#admin = admin;
    this.#namespace = namespace;
    this.#env = env;
    this.config = { namespace, handlers: [this.handler()], status: true, logger: consoleLogger({ level: 'silent' }) };
  }

  handler(options: Pick<HandlerOptions, 'retryTopic' | 'deadLetterSubscription'> = {}) {
    return defineHandler({
      name: 'mail',
      source: mails,
      subscription: 'mailer',
      retryTopic: true,
      ...options,
      handle: ({ payload }) => {
        if (this.outcome === 'retry') return retryAfter(hours(1));
        if (this.outcome === 'dead-letter') return poison('no template');
        this.sent.push(payload);
        return success();
      },
    });
  }

  fullName(name: string): string {
    return `persistent://${this.#namespace}/${name}`;
  }

  async startWorker(transport: Transport, plugins: PulseworkConfig['plugins'] = []) {
    const { runtime } = await startApplication({ ...this.config, plugins }, transport);
    return closedAfterTest(runtime);
  }

  /** Runs a command line, and requires its exit code. */
  async run(line: string, { code = 0, env = {}, stdin = '' } = {}): Promise<CliResult> {
    const result = await runCli(line.split(' '), { config: this.config, env: { ...this.#env, ...env }, stdin });
    expect(result.code, `${line}\n${result.stdout}${result.stderr}`).toBe(code);
    return result;
  }

  /** The unacknowledged entries of the handler's subscription, on all partitions of a topic. */
  async backlog(name: string): Promise<number> {
    const topics = (await this.#admin.call('GET', `/persistent/${this.#namespace}`)) as string[];
    let total = 0;
    for (const each of topics.filter((full) => full.replace(/-partition-\d+$/, '') === this.fullName(name))) {
      const { subscriptions }: Backlogs = await this.#admin.stats(each);
      total += subscriptions['mailer']?.msgBacklog ?? 0;
    }
    return total;
  }

  /** The sorted mails, once no copy is left that could send another. */
  async sentInTheEnd(): Promise<string[]> {
    for (const name of ['mails', 'mails-mailer-RETRY']) await expect.poll(() => this.backlog(name)).toBe(0);
    return this.sent.toSorted();
  }
}
