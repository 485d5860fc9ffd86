// A worker in virtual time whose store can fail and whose event topic can lag. It notes endings and logs in the ledger.
import { PulseworkError, Runtime, days, defineHandler, seconds, success, type Delivery } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { Workflows, memoryWorkflowStore, stepResult, type IdReusePolicy, type WorkflowStore } from 'pulsework/workflow';
import { WORKFLOW_STORE_METHODS } from '../../../src/ports/workflow/workflow-store.js';
import { scattered } from '../../support/seeded.js';
import { storeWith } from '../../support/workflow/store-with.js';
import type { IdentityLedger, RunState } from './identity-ledger.js';
import type { Outage } from './identity-program.js';
import { identityWorkflows, jobs } from './identity-workflows.js';

const EVENT_TOPIC = 'pulsework-workflow-account';

export class IdentityWorld {
  readonly clock = new FakeClock();
  /** The store as another process sees it, without faults. */
  readonly store = memoryWorkflowStore();
  workflows!: Workflows;
  outage: Outage;
  readonly #broker = new EmbeddedBroker({ clock: this.clock });
  readonly #ledger: IdentityLedger;
  #runtime!: Runtime;

  constructor(ledger: IdentityLedger) {
    this.#ledger = ledger;
  }

  async start(seed: number, idReuse: IdReusePolicy): Promise<void> {
    const ledger = this.#ledger;
    const log = (message: string, fields?: object): void =>
      void ledger.logs.push({ text: `${message} ${JSON.stringify(fields)}`, order: ledger.nextOrder() });
    const service = defineHandler({
      name: 'jobs',
      source: jobs,
      subscription: 'jobs',
      handle: (delivery) => (ledger.questions.push((variant) => this.#reply(delivery, variant)), success()),
    });
    this.#runtime = await this.settled(
      Runtime.start({
        transport: embedded({ broker: this.#broker }),
        handlers: [service],
        logger: { debug: () => undefined, info: log, warn: log, error: log },
        random: scattered(seed),
      }),
    );
    const definitions = identityWorkflows(idReuse, ledger, this.clock, (id) =>
      ledger.questions.push(() => this.workflows.signal('helper', id, 'go', undefined, { requireRunning: false })),
    );
    const options = { leaseMs: seconds(30), scanIntervalMs: seconds(30), retentionMs: days(1) };
    this.workflows = await this.settled(
      Workflows.start({ runtime: this.#runtime, store: this.#faultyStore(), definitions, ...options }),
    );
  }

  /** A program that has thrown may leave a compensation running, which needs time to end. */
  async close(): Promise<void> {
    await this.settled(this.#runtime.close());
  }

  /** Advances the clock only as far as `work` needs it to. */
  async settled<T>(work: Promise<T>): Promise<T> {
    const state = { isDone: false };
    void Promise.allSettled([work]).then(() => (state.isDone = true));
    await this.clock.advanceBy(0);
    while (!state.isDone) await this.clock.advanceBy(200);
    return work;
  }

  get hasEventsOnTopic(): boolean {
    return (this.#broker.stats(EVENT_TOPIC).subscriptions.get('pulsework-workflows')?.backlog ?? 0) > 0;
  }

  setLag(isLagging: boolean): void {
    this.#runtime.subscription('pulsework-workflows', EVENT_TOPIC)[isLagging ? 'pause' : 'resume']();
  }

  /** Replies with `stepResult`, or like a service in another language that copies the documented fields. */
  async #reply(request: Delivery<string>, variant: number): Promise<void> {
    const address = JSON.parse(request.properties['pulsework-workflow-step']!) as Record<string, string>;
    const { id, run, at, attempt } = address;
    const payload = { run, at, attempt, value: request.payload };
    const foreign = { v: 1, id, kind: 'step-done', eventId: `ask-${run}-${at}-${attempt}`, payload };
    const event = variant % 2 === 0 ? foreign : stepResult(request, request.payload).messages[0]!.payload;
    await this.#broker.publish(EVENT_TOPIC, { payload: Buffer.from(JSON.stringify(event)), key: id, properties: {} });
  }

  #faultyStore(): WorkflowStore {
    const { store } = this;
    const write: WorkflowStore['write'] = async (key, request) => {
      const answer = await store.write(key, request);
      const { change } = request;
      if (key.name !== 'account' || 'waits' in change || change.status === 'continued' || !answer.released) {
        return answer;
      }
      const { token } = (await store.get(key))!.input as RunState;
      const status = change.error?.code === 'WORKFLOW_TIMED_OUT' ? 'timed out' : change.status;
      this.#ledger.endings.push({ id: key.id, token, status, order: this.#ledger.nextOrder() });
      return answer;
    };
    const faulty = (name: (typeof WORKFLOW_STORE_METHODS)[number]) => {
      const call = (name === 'write' ? write : store[name].bind(store)) as (...args: unknown[]) => Promise<unknown>;
      const fail = async (args: unknown[]): Promise<never> => {
        const { outage } = this;
        if (outage !== 'down') this.outage = undefined;
        if (outage === 'unanswered') await call(...args);
        throw new PulseworkError('STORE_UNREACHABLE', 'the database does not answer');
      };
      const isWrite = name === 'append' || name === 'start';
      return (...args: unknown[]) => (this.outage === 'down' || (this.outage && isWrite) ? fail(args) : call(...args));
    };
    return storeWith(store, Object.fromEntries(WORKFLOW_STORE_METHODS.map((name) => [name, faulty(name)])));
  }
}
