// Turns a control program into workflows whose steps write to a ledger.
import { poison } from 'pulsework';
import { defineWorkflow, type RunningStep, type ExtendedFlow, type WorkflowDefinition } from 'pulsework/workflow';
import { z } from 'zod';
import type { Clock } from '../../../src/ports/clock.js';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import { codeOf } from '../../support/workflow/ledger-workflow.js';
import type { ControlBlock, ControlChild, ControlProgram, ControlScope, ControlStep } from './control-program.js';

/** Names contain the round, so that they are unique across `continueAsNew`. */
const Work = z.object({ name: z.string(), round: z.number(), scopes: z.array(z.string()) });
export type Work = z.infer<typeof Work>;
export const ChildInput = Work.extend({ kind: z.string(), ms: z.number() });

export const ControlState = z.object({
  round: z.number(),
  /** The steps, children and scopes whose results the code has received. */
  done: z.array(z.string()),
  items: z.array(z.string()),
  watched: z.array(z.string()),
  /** What the code itself found to be wrong. */
  problems: z.array(z.string()),
});
export type ControlState = z.infer<typeof ControlState>;

export interface ControlAttempt extends Work {
  readonly workflowId: string;
  readonly startedMs: number;
  /** The earliest deadline of its scopes. */
  readonly deadlineMs: number;
  /** Cleanup, and the further attempts of a step with a compensation, run in spite of a stop. */
  readonly outlivesStop: boolean;
  readonly wasCancelled: boolean;
}

export class ControlLedger {
  readonly attempts: ControlAttempt[] = [];
  /** Successful work that has a compensation, by idempotency key or child id. */
  readonly effects = new Map<string, Work>();
  readonly undone = new Set<string>();
  /** By idempotency key. */
  readonly digests = new Map<string, readonly unknown[]>();
  readonly jobs = new Map<string, string>();
  isOutage = true;
}

interface Position {
  readonly scopes: readonly string[];
  readonly deadlineMs: number;
}

const TOP: Position = { scopes: [], deadlineMs: Infinity };

export function controlWorkflows(program: ControlProgram, ledger: ControlLedger, clock: Clock): WorkflowDefinition[] {
  const pause = (ms: number): Promise<void> => new Promise((resolve) => void clock.setTimer(ms, resolve));
  const reusable = { version: 1, input: z.string(), idReuse: 'after-end' } as const;
  return [
    defineWorkflow({
      name: 'main',
      version: 1,
      input: ControlState,
      timeoutMs: program.timeoutMs,
      // No operator answers a rollback that waits at a step which a timeout has stopped.
      onStepExhausted: 'fail',
      run: (flow, state) => new ControlRun(flow, state, ledger, clock).run(program),
    }),
    defineWorkflow({
      name: 'child',
      version: 1,
      input: ChildInput,
      async run(flow, { kind, ms }) {
        const work = flow.sleep('work', ms);
        await (kind === 'stubborn' ? work.catch(() => undefined) : work);
        return flow.step('result', ({ idempotencyKey }) => idempotencyKey);
      },
    }),
    defineWorkflow({
      ...reusable,
      name: 'digest',
      async run(flow) {
        const items = [await flow.signal('add')];
        await flow.sleep('collect', 500);
        for (let item; (item = await flow.signal('add', { timeoutMs: 0 })) !== undefined;) items.push(item);
        await flow.step('send', ({ idempotencyKey }) =>
          pause(500).then(() => void ledger.digests.set(idempotencyKey, items)),
        );
      },
    }),
    defineWorkflow({
      ...reusable,
      name: 'job',
      run: (flow, id) =>
        flow.step('work', ({ idempotencyKey }) => pause(500).then(() => void ledger.jobs.set(idempotencyKey, id))),
    }),
  ];
}

class ControlRun {
  readonly #flow: ExtendedFlow;
  readonly #state: ControlState;
  readonly #ledger: ControlLedger;
  readonly #clock: Clock;

  constructor(flow: ExtendedFlow, state: ControlState, ledger: ControlLedger, clock: Clock) {
    this.#flow = flow;
    this.#state = state;
    this.#ledger = ledger;
    this.#clock = clock;
  }

  async run({ body, runs, handlerMs }: ControlProgram): Promise<unknown> {
    const flow = this.#flow;
    const state = this.#state;
    flow.query('state', () => state);
    flow.onSignal('item', async (id) => {
      await this.#step(plainStep(`handle ${String(id)}`, handlerMs), TOP, true);
      state.items.push(String(id));
    });
    await this.#block(body, TOP);
    if (state.round === runs) {
      await flow.all(state.watched.map((id) => flow.handle('child', id).result()));
      await this.#step(plainStep('final', 100), TOP);
    }
    await flow.handlersFinished();
    return state.round < runs ? flow.continueAsNew({ ...state, round: state.round + 1 }) : state;
  }

  #work(name: string, { scopes }: Position): Work {
    const { round } = this.#state;
    return { name: `${round}/${name}`, round, scopes: [...scopes] };
  }

  async #block(statements: ControlBlock, position: Position): Promise<void> {
    const flow = this.#flow;
    for (const statement of statements) {
      if (statement.kind === 'step') await this.#step(statement, position);
      else if (statement.kind === 'scope') await this.#stoppedScope(statement, position);
      else if (statement.kind === 'all') await flow.all(statement.branches.map((each) => this.#block(each, position)));
      else if (statement.kind === 'race') {
        await flow.race(Object.fromEntries(statement.scopes.map((each) => [each.name, this.#scope(each, position)])));
      } else if ('name' in statement) await this.#child(statement, position);
      else if (statement.kind === 'sleep') await flow.sleep('sleep', statement.ms);
      else await flow.sleep('before the failure', statement.ms).then(() => Promise.reject(flow.failure('planned')));
    }
  }

  #scope({ name: own, body, stop, ms, hasCleanup }: ControlScope, outer: Position) {
    const flow = this.#flow;
    const { name } = this.#work(own, outer);
    const deadlineMs = stop === 'timeout' ? flow.now() + ms : Infinity;
    const position = { scopes: [...outer.scopes, name], deadlineMs: Math.min(outer.deadlineMs, deadlineMs) };
    const cleanUp = async (): Promise<void> => {
      if (hasCleanup) await this.#step(plainStep(`clean ${own}`, 100), position, true);
    };
    const timeoutMs = stop === 'timeout' ? ms : undefined;
    const scope = flow.scope(own, () => withCleanup(this.#block(body, position), cleanUp), { timeoutMs });
    scope.then(
      () => this.#state.done.push(name),
      (error: unknown) => {
        const isEarly = String(error).includes(`"${own}" timed out`) && flow.now() < deadlineMs;
        if (isEarly) this.#state.problems.push(`${name} timed out early`);
      },
    );
    return scope;
  }

  async #stoppedScope(statement: ControlScope, position: Position): Promise<void> {
    const flow = this.#flow;
    const scope = this.#scope(statement, position);
    try {
      if (statement.stop === 'cancel') await flow.race({ scope, stop: flow.sleep('before cancel', statement.ms) });
      await scope;
    } catch (error) {
      // Code that caught the cancellation of its own scope would be allowed to go on.
      const mayBeOwnCancellation = position.scopes.length > 0 && codeOf(error) !== 'WORKFLOW_STEP_FAILED';
      if (!statement.isCaught || mayBeOwnCancellation || codeOf(error) === 'WORKFLOW_CANCELLED') throw error;
      const { name } = this.#work(statement.name, position);
      const { effects, undone } = this.#ledger;
      const left = await flow.step('inspect', () =>
        [...effects].filter(([key, { scopes }]) => scopes.includes(name) && !undone.has(key) && flow.id === 'A'),
      );
      for (const [, work] of left) this.#state.problems.push(`${name} rejected before ${work.name} was undone`);
    }
  }

  async #child({ kind, name, ms }: ControlChild, position: Position): Promise<void> {
    const input = { ...this.#work(name, position), kind, ms };
    if (kind === 'child' || kind === 'stubborn') {
      await this.#flow.child('child', input, { compensate: (key) => void this.#ledger.undone.add(String(key)) });
    } else {
      const { id } = await this.#flow.startChild('child', input);
      if (kind === 'watched') this.#state.watched.push(id);
    }
    this.#state.done.push(input.name);
  }

  async #step(step: ControlStep, position: Position, isCleanup = false): Promise<void> {
    const work = this.#work(step.name, position);
    const attempt = (context: RunningStep): Promise<unknown> => {
      const { id: workflowId, cancelled } = this.#flow;
      const facts = { startedMs: this.#clock.now(), deadlineMs: position.deadlineMs, wasCancelled: cancelled.aborted };
      const outlivesStop = isCleanup || (step.hasCompensation && context.attempt > 1);
      this.#ledger.attempts.push({ ...work, ...facts, workflowId, outlivesStop });
      return this.#attempt(step, work, context);
    };
    const compensate = step.hasCompensation ? (key: unknown) => void this.#ledger.undone.add(String(key)) : undefined;
    await this.#flow.step(step.name, attempt, { compensate });
    this.#state.done.push(work.name);
  }

  async #attempt(step: ControlStep, work: Work, { idempotencyKey, signal, attempt }: RunningStep): Promise<unknown> {
    await new Promise<void>((resolve) => {
      this.#clock.setTimer(step.ms, resolve);
      if (step.honoursAbort) signal.addEventListener('abort', () => resolve());
    });
    if (step.outcome === 'outage' && this.#ledger.isOutage) return poison('outage');
    if ((step.honoursAbort && signal.aborted) || (step.outcome === 'flaky' && attempt === 1)) throw new Error('failed');
    if (step.hasCompensation) this.#ledger.effects.set(idempotencyKey, work);
    return idempotencyKey;
  }
}

function plainStep(name: string, ms: number): ControlStep {
  return { kind: 'step', name, ms, outcome: 'ok', honoursAbort: false, hasCompensation: false };
}
