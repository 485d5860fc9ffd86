// Turns a saga into a workflow whose steps write to a ledger. The ledger is all that the invariants know of the code.
import { defer, poison } from 'pulsework';
import type { FakeClock } from 'pulsework/testing';
import { defineWorkflow, type RunningStep, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import type { Saga, SagaBlock, SagaStatement, SagaStep } from './saga.js';

/** What the code had done when an attempt started. */
interface CodeState {
  hasThrown: boolean;
  hasBug: boolean;
}

export interface Attempt extends Readonly<CodeState> {
  readonly workflowId: string;
  readonly name: string;
  readonly key: string;
  readonly round: number;
  readonly startedMs: number;
  readonly isMainLine: boolean;
  /** The workflow had received its cancellation. */
  readonly wasCancelled: boolean;
  end?: { readonly atMs: number; readonly succeeded: boolean; readonly wasAborted: boolean };
}

export class Ledger {
  readonly attempts: Attempt[] = [];
  /** The idempotency key of each compensated step. */
  readonly undone: string[] = [];
  hasBug = false;
  /** The step whose error the function threw last. */
  failedStep: string | undefined;
  /** When the last run's function returned, by the workflow's clock. */
  returnedMs: number | undefined;
  /** `some` affects the steps with the outcome `outage`. */
  outage: 'some' | 'none' | 'all' = 'some';
}

export const SagaState = z.object({ round: z.number(), deposits: z.array(z.string()), items: z.array(z.string()) });
export type SagaState = z.infer<typeof SagaState>;

export const sagaChild = defineWorkflow({
  name: 'saga-child',
  version: 1,
  input: z.number(),
  run: (flow, ms) => flow.sleep('work', ms),
});

export function sagaWorkflow(saga: Saga, ledger: Ledger, clock: FakeClock) {
  return defineWorkflow({
    name: 'saga',
    version: 1,
    input: SagaState,
    updates: { deposit: { input: z.string(), result: z.string() } },
    run: (flow, state) => new SagaRun(flow, state, ledger, clock).run(saga),
  });
}

const ignore = (): void => undefined;

class SagaRun {
  readonly #flow: ExtendedFlow;
  readonly #state: SagaState;
  readonly #ledger: Ledger;
  readonly #clock: FakeClock;
  readonly #code: CodeState = { hasThrown: false, hasBug: false };

  constructor(flow: ExtendedFlow, state: SagaState, ledger: Ledger, clock: FakeClock) {
    this.#flow = flow;
    this.#state = state;
    this.#ledger = ledger;
    this.#clock = clock;
  }

  async run({ body, runs, drains, updateMs }: Saga): Promise<void> {
    const flow = this.#flow;
    const state = this.#state;
    flow.query('state', () => state);
    flow.onUpdate('deposit', async (id) => {
      const check = { kind: 'step', name: 'check', outcome: 'ok', ms: updateMs, honoursAbort: false } as const;
      if (updateMs > 0) await this.#step(check, false);
      state.deposits.push(String(id));
      return id;
    });
    try {
      await this.#block(body, true);
      if (state.round < runs) return await flow.continueAsNew({ ...state, round: state.round + 1 });
      for (let hasItem = drains; hasItem;) hasItem = await this.#receive(0);
      if (flow.id === 'A') this.#ledger.returnedMs = flow.now();
    } catch (error) {
      this.#code.hasThrown = true;
      this.#ledger.failedStep = (error as { readonly step?: string }).step;
      throw error;
    }
  }

  async #block(statements: SagaBlock, isMainLine: boolean): Promise<void> {
    for (const statement of statements) await this.#statement(statement, isMainLine);
  }

  async #statement(statement: SagaStatement, isMainLine: boolean): Promise<unknown> {
    const flow = this.#flow;
    switch (statement.kind) {
      case 'step':
        return this.#step(statement, isMainLine);
      case 'sleep':
        return flow.sleep('sleep', statement.ms);
      case 'signal':
        return this.#receive(statement.ms);
      case 'child':
        return flow.child(sagaChild, statement.ms);
      case 'deadline':
        await flow.race({
          ready: flow.step('poll', () => defer(700), { compensate: 'unnecessary' }),
          late: flow.sleep('deadline', statement.ms),
        });
        throw flow.failure('the deadline has passed');
      case 'throw':
        throw flow.failure('thrown by the saga');
      case 'bug':
        return void this.#bug(statement.ms);
      case 'bug in loser':
        return Promise.race([this.#bug(statement.ms + 1), flow.sleep('winner', 0)]);
      case 'all':
        return Promise.all([this.#block(statement.body, isMainLine), this.#block(statement.other, isMainLine)]);
      case 'background':
        return void withCleanup(this.#block(statement.body, false), () => this.#block(statement.other, false)).catch(
          ignore,
        );
      case 'rethrow':
        return this.#block(statement.body, isMainLine).catch(async (error: unknown) => {
          await this.#block(statement.other, false).catch(ignore);
          throw error;
        });
    }
  }

  async #bug(afterMs: number): Promise<void> {
    await this.#flow.sleep('before the bug', afterMs);
    this.#code.hasBug = this.#ledger.hasBug = true;
    throw new TypeError('a planted bug');
  }

  async #receive(timeoutMs: number): Promise<boolean> {
    const item = await this.#flow.signal('item', { payload: z.string(), timeoutMs });
    if (item !== undefined) this.#state.items.push(item);
    return item !== undefined;
  }

  #step(step: SagaStep, isMainLine: boolean): Promise<unknown> {
    return this.#flow.step(step.name, (context) => this.#attempt(step, isMainLine, context), {
      // The invariants expect an abort at once. The `saga-ledger` campaign covers the default.
      onCancel: 'stop',
      compensate: (key) => void this.#ledger.undone.push(key),
    });
  }

  async #attempt({ name, outcome, ms, honoursAbort }: SagaStep, isMainLine: boolean, context: RunningStep) {
    const { idempotencyKey: key, signal } = context;
    const { id: workflowId, cancelled } = this.#flow;
    const about = { workflowId, name, key, round: this.#state.round, startedMs: this.#clock.now(), isMainLine };
    const attempt: Attempt = { ...about, ...this.#code, wasCancelled: cancelled.aborted };
    this.#ledger.attempts.push(attempt);
    await new Promise<void>((resolve) => {
      this.#clock.setTimer(ms, resolve);
      if (honoursAbort) signal.addEventListener('abort', () => resolve());
    });
    const { outage } = this.#ledger;
    const isDown = outage === 'all' || (outage === 'some' && outcome === 'outage');
    const throws = (honoursAbort && signal.aborted) || (outcome === 'flaky' && context.attempt === 1);
    attempt.end = { atMs: this.#clock.now(), succeeded: !isDown && !throws, wasAborted: signal.aborted };
    if (throws) throw new Error('fetch failed');
    return isDown ? poison('fetch failed') : key;
  }
}
