// Runs a program into its trouble, and repairs it with retries or forks. A refusal is answered with `keepFinished`,
// without a look at its list.
import { consoleLogger, hours, minutes, seconds, type PulseworkError } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import type { RetryWorkflowOptions, WorkflowRecord } from 'pulsework/workflow';
import { hasEnded } from '../../../src/core/formats/workflow-journal.js';
import { stuckStepsOf, type StuckStep } from '../../../src/workflow/storage/runs/stuck-commands.js';
import { scattered } from '../../support/seeded.js';
import { statementsOf, type Program } from './program.js';
import { Provider } from './provider.js';
import { definitionsOf, remoteHandlers, type OrderResult, type PartInput } from './workflows.js';

const MAX_ROUNDS = 20;
/** Longer than all attempts of a refund. */
const MAX_SETTLE_STEP_MS = hours(2);
const logger = consoleLogger({ level: 'silent' });

type TestWorkflow = Awaited<ReturnType<typeof testWorkflow>>;

export type Verdict = 'needs no retry' | 'right' | 'right with keepFinished' | 'refused' | 'wrong';

export interface Outcome {
  readonly verdict: Verdict;
  readonly violations: readonly string[];
  /** What the operator did and saw. */
  readonly events: readonly string[];
}

export async function play(program: Program): Promise<Outcome> {
  const wait = (ms: number) => new Promise<void>((resolve) => void test.clock.setTimer(ms, resolve));
  const provider = new Provider(program.trouble, wait);
  const test = await testWorkflow(definitionsOf(program, provider, false), {
    handlers: remoteHandlers(provider),
    logger,
  });
  try {
    return await new Incident(program, provider, test).play();
  } finally {
    await test.close();
  }
}

class Incident {
  readonly #program: Program;
  readonly #provider: Provider;
  readonly #test: TestWorkflow;
  readonly #random: () => number;
  readonly #events: string[] = [];
  readonly #unsentSignals: Map<string, number>;
  #id = 'order';
  #verdict: Verdict = 'needs no retry';
  #rerunCount = 0;
  /** Undefined while the caller does not know whether its update has happened. */
  #updateCount: number | undefined = 0;

  constructor(program: Program, provider: Provider, test: TestWorkflow) {
    this.#program = program;
    this.#provider = provider;
    this.#test = test;
    this.#random = scattered(program.operatorSeed);
    const signals = statementsOf(program.body).flatMap((each) => (each.kind === 'signal' ? each : []));
    this.#unsentSignals = new Map(signals.map(({ name, ms }) => [name, ms]));
  }

  async play(): Promise<Outcome> {
    await this.#call('start', this.#test.workflows.start('order', { id: this.#id, input: null }));
    await this.#accompanyRun();
    for (let round = 0; round < MAX_ROUNDS && (await this.#repair()); round++) await this.#settle();
    const { violations } = this.#provider;
    const order = await this.#order();
    if (order.status === 'completed') this.#audit(order.result as OrderResult);
    else if (this.#verdict !== 'refused') violations.add(`the order is ${order.status}: ${order.error?.message}`);
    return {
      verdict: violations.size > 0 ? 'wrong' : this.#verdict,
      violations: [...violations],
      events: this.#events,
    };
  }

  /** Sends the signals, the update and the stop of a run at their times. Each signal is sent once for all runs. */
  async #accompanyRun(): Promise<void> {
    const { stops, updateAtMs } = this.#program;
    const stop = stops[this.#rerunCount];
    const inputs = [...this.#unsentSignals].map(([name, atMs]) => ({ atMs, send: () => this.#signal(name) }));
    if (stop !== undefined) inputs.push({ atMs: stop.afterMs, send: () => this.#stop(stop.kind) });
    if (updateAtMs !== undefined && this.#rerunCount === 0) {
      inputs.push({ atMs: updateAtMs, send: async () => this.#startUpdate() });
    }
    let elapsedMs = 0;
    for (const { atMs, send } of inputs.toSorted((a, b) => a.atMs - b.atMs)) {
      await this.#test.advanceBy(atMs - elapsedMs);
      elapsedMs = atMs;
      if (!hasEnded((await this.#order()).status)) await send();
    }
    await this.#settle();
  }

  async #settle(): Promise<void> {
    for (let stepMs = seconds(20); stepMs < MAX_SETTLE_STEP_MS; stepMs *= 3) {
      await this.#test.advanceBy(stepMs);
      if ((await this.#test.workflows.list({ status: 'running', limit: 1 })).length === 0) return;
    }
  }

  async #signal(name: string): Promise<void> {
    this.#unsentSignals.delete(name);
    await this.#call(name, this.#test.workflows.signal('order', this.#id, name, null));
  }

  #startUpdate(): void {
    this.#events.push('update');
    this.#updateCount = undefined;
    this.#test.workflows.update('order', this.#id, 'amend', null, { timeoutMs: minutes(1) }).then(
      () => (this.#updateCount = 1),
      (error: unknown) => (this.#updateCount = (error as PulseworkError).code.includes('TIME') ? undefined : 0),
    );
  }

  async #stop(kind: 'cancel' | 'terminate'): Promise<void> {
    const handle = this.#test.workflows.handle('order', this.#id);
    this.#provider.checksNeeds = false;
    await this.#call(kind, kind === 'cancel' ? handle.cancel() : handle.terminate({ children: true }));
  }

  /** @returns false if nothing is left to do */
  async #repair(): Promise<boolean> {
    const order = await this.#order();
    this.#events.push(`[${order.status}]`);
    if (order.status === 'completed') return false;
    if (!hasEnded(order.status)) {
      const [stuck] = await this.#test.workflows.list({ status: 'stuck' });
      if (stuck !== undefined) await this.#answer(stuck);
      return stuck !== undefined;
    }
    this.#provider.trouble = undefined;
    await this.#test.restart(definitionsOf(this.#program, this.#provider, true));
    const isAccepted = await this.#rerun(order, this.#random() < 0.15 ? 'fork' : 'retry');
    if (!isAccepted) this.#verdict = 'refused';
    return isAccepted;
  }

  async #rerun({ name, id }: WorkflowRecord, kind: 'retry' | 'fork'): Promise<boolean> {
    const handle = this.#test.workflows.handle(name, id);
    const send = (options: RetryWorkflowOptions): Promise<boolean> => {
      const sent = kind === 'retry' ? handle.retry(options) : handle.fork({ ...options, id: `${id}+` });
      return this.#call(`${kind} ${id} ${JSON.stringify(options)}`, sent);
    };
    this.#provider.checksNeeds = name === 'order';
    const isPlain = await send({});
    if (!isPlain && !(await send({ keepFinished: true }))) return (this.#provider.checksNeeds = false);
    if (this.#verdict !== 'right with keepFinished') this.#verdict = isPlain ? 'right' : 'right with keepFinished';
    if (kind === 'fork') this.#id = `${id}+`;
    this.#rerunCount += 1;
    await this.#accompanyRun();
    return true;
  }

  /** Gives up on the order, goes forward, or answers truthfully. */
  async #answer(stuck: WorkflowRecord): Promise<void> {
    const { workflows } = this.#test;
    const { name, id } = stuck;
    const [question] = stuckStepsOf(await workflows.history(name, id)) as [StuckStep];
    this.#events.push(`${id} asks about ${question.stepName}: ${question.kind}`);
    if (this.#random() < 0.3) return this.#stop('terminate');
    this.#provider.trouble = undefined;
    if (question.forwardRetry === 'plain' && this.#random() < 0.6 && (await this.#rerun(stuck, 'retry'))) return;
    const { kind, child, stepNumber, idempotencyKey = '' } = question;
    const hasEffect = child !== undefined || this.#provider.isLive(idempotencyKey);
    if (kind === 'failed-compensation' || (kind === 'held-step' && hasEffect)) {
      await this.#call('resume', workflows.resume(name, id));
    } else if (hasEffect) {
      const part = child && (await workflows.describe(child.name, child.id));
      if (part === undefined) this.#provider.undo(idempotencyKey);
      else this.#provider.undoAll((part.input as PartInput).body);
      await this.#call('mark-done', workflows.markDone(name, id, stepNumber));
    } else await this.#call('mark-failed', workflows.markFailed(name, id, stepNumber));
  }

  #audit({ paid, updateCount }: OrderResult): void {
    const provider = this.#provider;
    provider.audit(this.#program.body);
    if (!paid.every((key) => provider.isLive(key))) provider.violations.add('the result has a refunded payment');
    if (updateCount !== (this.#updateCount ?? updateCount)) {
      provider.violations.add(`the order has ${updateCount} updates, but its caller was told of ${this.#updateCount}`);
    }
  }

  /** Advances the clock until the call has settled. @returns false if it was refused */
  async #call(label: string, call: Promise<unknown>): Promise<boolean> {
    const state: { isSettled: boolean; error?: PulseworkError } = { isSettled: false };
    void call
      .catch((error: unknown) => (state.error = error as PulseworkError))
      .finally(() => (state.isSettled = true));
    for (let stepMs = 0; !state.isSettled; stepMs = 100) await this.#test.advanceBy(stepMs);
    const { error } = state;
    if (error !== undefined && error.code !== 'ILLEGAL_STATE') throw error;
    this.#events.push(error === undefined ? label : `${label}: ${error.message}`);
    return error === undefined;
  }

  async #order(): Promise<WorkflowRecord> {
    return (await this.#test.workflows.describe('order', this.#id))!;
  }
}
