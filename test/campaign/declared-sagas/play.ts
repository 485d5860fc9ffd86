// Plays a story on three workers. Afterwards, an operator answers what the stuck runs name and retries the failed orders.
import { minutes, seconds, type PulseworkError } from 'pulsework';
import { testFleet, type TestFleet } from 'pulsework/testing';
import { workflowContract, workflowTimeline, type WorkflowClient, type WorkflowRecord } from 'pulsework/workflow';
import { z } from 'zod';
import { hasEnded } from '../../../src/core/formats/workflow-journal.js';
import { stuckStepsOf, type StuckStep } from '../../../src/workflow/storage/runs/stuck-commands.js';
import { scattered } from '../../support/seeded.js';
import { stepsOf, type Order, type Story } from './program.js';
import { SIGNAL, Shop, WORKFLOW_TYPES, type Input } from './shop.js';

export interface Outcome {
  readonly violations: readonly string[];
  /** What happened, such as `shipped and completed` or `mark-done for unknown-effect`. */
  readonly events: readonly string[];
  readonly timelines: readonly string[];
}

/** Each provider has recovered by then. */
const REPAIR_AT_MS = minutes(105);
const ROUND_MS = minutes(12);
const MAX_ROUNDS = 20;
const MAX_RETRIES = 3;
const REFUSAL_CODES = ['ILLEGAL_STATE', 'WORKFLOW_IRREVERSIBLE'];

export async function play(story: Story): Promise<Outcome> {
  const shop = new Shop();
  await using fleet = await testFleet(shop.release());
  shop.clock = fleet.clock;
  shop.startMs = fleet.clock.now();
  const contracts = WORKFLOW_TYPES.map((name) => workflowContract({ name, version: 1, input: z.unknown() }));
  return await new Performance(story, shop, fleet, await fleet.connectClient(contracts)).play();
}

const inputOf = (record: WorkflowRecord): Input => record.input as Input;

class Performance {
  readonly #story: Story;
  readonly #shop: Shop;
  readonly #fleet: TestFleet;
  readonly #client: WorkflowClient;
  readonly #random: () => number;
  readonly #violations: string[] = [];
  readonly #events: string[] = [];
  readonly #retriesByOrder = new Map<string, number>();

  constructor(story: Story, shop: Shop, fleet: TestFleet, client: WorkflowClient) {
    this.#story = story;
    this.#shop = shop;
    this.#fleet = fleet;
    this.#client = client;
    this.#random = scattered(story.operatorSeed);
  }

  async play(): Promise<Outcome> {
    await this.#meetFaults();
    for (let round = 0; round < MAX_ROUNDS && (await this.#operate()); round++) await this.#fleet.advanceBy(ROUND_MS);
    const records = await this.#records();
    for (const record of records.filter(({ status }) => !hasEnded(status))) {
      const { id, status, error } = record;
      this.#violations.push(`${inputOf(record).orderId}: ${id} is still ${status}: ${error?.message}`);
    }
    for (const order of this.#story.orders) this.#audit(order, records);
    const violations = [...this.#shop.ledger.violations, ...this.#violations];
    const wrong = records.filter((record) => violations.some((text) => text.startsWith(`${inputOf(record).orderId}:`)));
    const histories = await Promise.all(wrong.map(({ name, id }) => this.#client.history(name, id)));
    return { violations, events: this.#events, timelines: histories.map(workflowTimeline) };
  }

  async #meetFaults(): Promise<void> {
    const fleet = this.#fleet;
    const actions: [number, () => Promise<unknown>][] = [];
    for (const { id, type, runs, cancelAtMs, signalAtMs } of this.#story.orders) {
      const input: Input = { orderId: id, runs, carried: [], paidBy: [], isOutsideSaga: false };
      await fleet.run(this.#client.start(type, { id, input }));
      actions.push([signalAtMs, () => this.#isAccepted(this.#client.signal(type, id, SIGNAL))]);
      if (cancelAtMs !== undefined) actions.push([cancelAtMs, () => this.#cancel(type, id)]);
    }
    for (const [index, atMs] of this.#story.crashesAtMs.entries()) {
      const worker = fleet.workers[index]!;
      actions.push([atMs, async () => worker.crash()], [atMs + seconds(2), () => worker.restart()]);
    }
    actions.push([REPAIR_AT_MS, async () => undefined]);
    for (const [atMs, act] of actions.toSorted(([a], [b]) => a - b)) {
      await fleet.advanceBy(Math.max(0, this.#shop.startMs + atMs - fleet.clock.now()));
      await act();
    }
  }

  async #cancel(type: string, id: string): Promise<void> {
    this.#events.push(
      (await this.#isAccepted(this.#client.cancel(type, id))) ? 'cancellation' : 'refused cancellation',
    );
  }

  /** @returns whether any run has yet to end */
  async #operate(): Promise<boolean> {
    const records = await this.#records();
    const unfinished = records.filter(({ status }) => !hasEnded(status));
    for (const record of unfinished.filter(({ status }) => status === 'stuck')) await this.#answer(record);
    let hasRetried = false;
    for (const record of records.filter(({ status, parent }) => status === 'failed' && parent === undefined)) {
      const isQuiet = !unfinished.some((each) => inputOf(each).orderId === record.id);
      if (isQuiet && (await this.#retry(record))) hasRetried = true;
    }
    return hasRetried || unfinished.length > 0;
  }

  /** Finishes each order that has shipped, and some of the others. */
  async #retry({ name, id }: WorkflowRecord): Promise<boolean> {
    const count = this.#retriesByOrder.get(id) ?? 0;
    const isWanted = count < MAX_RETRIES && (this.#hasShipped(id) || this.#random() < 0.5);
    const isRetried = isWanted && (await this.#goForward(name, id, false));
    this.#retriesByOrder.set(id, isRetried ? count + 1 : MAX_RETRIES);
    const order = this.#hasShipped(id) ? 'a shipped order' : 'an unshipped order';
    if (isWanted) this.#events.push(`${isRetried ? '' : 'refused '}retry of ${order}`);
    return isRetried;
  }

  async #goForward(name: string, id: string, force: boolean): Promise<boolean> {
    if (await this.#isAccepted(this.#client.retry(name, id, { force }))) return true;
    return this.#isAccepted(this.#client.retry(name, id, { force, keepFinished: true }));
  }

  async #answer(record: WorkflowRecord): Promise<void> {
    const [question] = stuckStepsOf(await this.#client.history(record.name, record.id));
    if (question !== undefined) this.#events.push(`${await this.#giveAnswer(record, question)} for ${question.kind}`);
  }

  /** The operator looks only at what the question names. @returns the answer */
  async #giveAnswer(record: WorkflowRecord, question: StuckStep): Promise<string> {
    const { name, id } = record;
    const { kind, stepNumber, forwardRetry } = question;
    const hasEffect = this.#shop.ledger.effects.has(question.idempotencyKey ?? '');
    if (kind === 'failed-compensation' || (kind === 'held-step' && (hasEffect || this.#random() < 0.5))) {
      await this.#fleet.run(this.#client.retry(name, id));
      return 'retry';
    }
    const keepsOrder = forwardRetry !== undefined && record.parent === undefined && this.#random() < 0.4;
    if (keepsOrder && (await this.#goForward(name, id, forwardRetry === 'forced'))) return `${forwardRetry} retry`;
    const hasUndone = kind !== 'held-step' && (await this.#undoByHand(record, question));
    await this.#fleet.run(this.#client[hasUndone ? 'markDone' : 'markFailed'](name, id, stepNumber));
    return hasUndone ? 'mark-done' : 'mark-failed';
  }

  /** @returns false if there was nothing to undo */
  async #undoByHand(record: WorkflowRecord, { kind, child, effect, idempotencyKey = '' }: StuckStep): Promise<boolean> {
    const { ledger } = this.#shop;
    const { orderId } = inputOf(record);
    if (child !== undefined && (kind === 'completed-child' || effect?.otherCount !== undefined)) {
      const steps = await this.#stepsOfChild(orderId, child);
      ledger.undoAll(
        orderId,
        kind === 'completed-child' ? steps : steps.filter(({ work }) => work === 'undeclared'),
        'by hand',
      );
      return true;
    }
    const found = ledger.effects.get(idempotencyKey);
    if (found?.step.work === 'shipment') this.#violations.push(`${orderId}: an operator must recall ${found.label}`);
    if (found !== undefined) found.undoneBy = 'by hand';
    return found !== undefined;
  }

  /** The input of a child that has continued as new has only its last runs. */
  async #stepsOfChild(orderId: string, { name, id }: { name: string; id: string }) {
    const lastRun = JSON.stringify(inputOf((await this.#client.describe(name, id))!).runs.at(-1));
    const search = (value: unknown): Input['runs'] | undefined => {
      if (typeof value !== 'object' || value === null) return undefined;
      const { kind, runs } = value as { kind?: string; runs?: Input['runs'] };
      if (kind === 'child' && JSON.stringify(runs?.at(-1)) === lastRun) return runs;
      return Object.values(value).map(search).find(Boolean);
    };
    return search(this.#story.orders.find((order) => order.id === orderId))!.flatMap(stepsOf);
  }

  #audit({ id, runs }: Order, records: readonly WorkflowRecord[]): void {
    const record = records.find((each) => each.id === id)!;
    const { status, result } = record;
    const isShipped = this.#hasShipped(id);
    this.#events.push(`${isShipped ? 'shipped' : 'not shipped'} and ${status}`);
    // A failed order that has shipped keeps its work for a retry.
    if (!hasEnded(status) || (isShipped && status === 'failed')) return;
    const payments = this.#shop.ledger
      .standing(id)
      .filter(({ step, isOutsideSaga }) => step.work === 'payment' && !isOutsideSaga);
    const labels = payments.map(({ label }) => label).toSorted();
    const hasContinued = inputOf(record).runs.length < runs.length;
    // A cancellation that comes too late for a run prevents the next one.
    if (isShipped && status === 'cancelled' && !hasContinued) {
      if (runs.length === 1) this.#violations.push(`${id}: has shipped, and is cancelled`);
      return;
    }
    const expected = (status === 'completed' ? (result as readonly string[]) : inputOf(record).carried).toSorted();
    if (labels.join() !== expected.join()) {
      this.#violations.push(
        `${id}: is ${status}, and keeps [${labels.join(', ')}] instead of [${expected.join(', ')}]`,
      );
    }
  }

  #hasShipped(orderId: string): boolean {
    return this.#shop.ledger.standing(orderId).some(({ step }) => step.work === 'shipment');
  }

  async #isAccepted(call: Promise<unknown>): Promise<boolean> {
    try {
      await this.#fleet.run(call);
      return true;
    } catch (error) {
      if (!REFUSAL_CODES.includes((error as PulseworkError).code)) throw error;
      return false;
    }
  }

  async #records(): Promise<readonly WorkflowRecord[]> {
    return (await Promise.all(WORKFLOW_TYPES.map((name) => this.#client.list({ name, limit: 1_000 })))).flat();
  }
}
