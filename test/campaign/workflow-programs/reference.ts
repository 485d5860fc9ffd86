// Runs a program once, in memory and in simulated time, by the rules in the manual. It has no journal and no replay,
// and shares no code with the worker.
import { setImmediate as turn } from 'node:timers/promises';
import { interpret, type Operations, type StepPlan, type Value } from './interpreter.js';
import type { Program } from './program.js';

export interface Observed {
  /** The program's own trace after each event. */
  readonly states: { readonly atMs: number; readonly trace: unknown }[];
  /** Steps and compensations, in order of completion. */
  readonly effects: string[];
  end: { readonly status: string; readonly result?: unknown } | undefined;
}

interface Pending {
  readonly kind: 'step' | 'child' | 'wait';
  dueMs: number;
  readonly result: () => unknown;
  readonly takes?: (signal: string) => boolean;
  readonly step?: StepPlan;
  /** The step was running when the cancellation arrived. */
  wasAborted?: boolean;
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: unknown) => void;
}

const coded = (code: string): Error => Object.assign(new Error(code), { code });
const CANCELLED = coded('WORKFLOW_CANCELLED');
const startOf = ({ step, dueMs }: Pending): number => (step === undefined ? Infinity : dueMs - step.runMs);

/** Returns undefined if two events coincide, because their order is then unspecified. */
export async function referenceOf(program: Program): Promise<Observed | undefined> {
  const world = new World();
  const events = program.events.toSorted((one, other) => one.atMs - other.atMs);
  let run = new Run(world, program, 1, { items: [1] });
  for (;;) {
    while (await run.settle()) {
      if (run.next === undefined) break;
      run = new Run(world, program, run.number + 1, run.next);
    }
    world.observed.states.push({ atMs: world.nowMs, trace: await queryTrace(world, program, run) });
    if (world.observed.end !== undefined) return world.observed;
    const starts = run.pending.flatMap(({ step, dueMs }) => (step === undefined ? [] : dueMs - step.runMs));
    const times = [...events.map(({ atMs }) => atMs), ...run.pending.map(({ dueMs }) => dueMs)];
    world.nowMs = Math.min(...times);
    if ([...times, ...starts].filter((atMs) => atMs === world.nowMs).length !== 1) return undefined;
    const event = events[0]?.atMs === world.nowMs ? events.shift() : undefined;
    if (event === undefined) run.finishDue();
    else if (event.name === 'cancel') await run.cancel();
    else world.signals.push(event);
  }
}

/** While `continueAsNew` waits for a step, a query already shows the signals that the next run will read. */
async function queryTrace({ signals, cancelsNextRun }: World, program: Program, run: Run): Promise<unknown> {
  if (run.next === undefined) return run.trace();
  const preview = Object.assign(new World(), { signals, cancelsNextRun });
  const next = new Run(preview, program, run.number + 1, structuredClone(run.next));
  await next.settle();
  return preview.signals.length < signals.length ? queryTrace(preview, program, next) : run.trace();
}

class World {
  nowMs = 0;
  cancelsNextRun = false;
  signals: Program['events'][number][] = [];
  readonly observed: Observed = { states: [], effects: [], end: undefined };
}

class Run {
  pending: Pending[] = [];
  /** The input of `continueAsNew`. */
  next: Value | undefined;
  trace: () => unknown = () => undefined;
  readonly number: number;
  readonly #world: World;
  readonly #undo: string[] = [];
  #end: Observed['end'];
  /** Operations that reject at the end of the turn. */
  readonly #intercepted: ((error: unknown) => void)[] = [];
  #isCancelled: boolean;
  #owesCancellation: boolean;
  #isCancelledAgain = false;

  constructor(world: World, program: Program, number: number, input: Value) {
    this.#world = world;
    this.number = number;
    this.#isCancelled = this.#owesCancellation = world.cancelsNextRun;
    interpret(program, this.#operations(), input).then(
      (result) =>
        (this.#end = this.#owesCancellation
          ? { status: 'cancelled' }
          : { status: 'completed', result: structuredClone(result) }),
      (error: unknown) => (this.#end = { status: error === CANCELLED ? 'cancelled' : 'failed' }),
    );
  }

  get #hasFailed(): boolean {
    return this.#end !== undefined && this.#end.status !== 'completed';
  }

  /** Runs the code and delivers buffered signals. @returns whether the run is over */
  async settle(): Promise<boolean> {
    do await this.#turn();
    while (this.#deliverRepeatedCancellation() || this.#deliverSignal());
    if (this.pending.length > 0) return false;
    this.#world.observed.end = this.#end;
    if (this.#hasFailed) this.#world.observed.effects.push(...this.#undo.toReversed());
    return true;
  }

  finishDue(): void {
    for (const due of this.pending.filter(({ dueMs }) => dueMs === this.#world.nowMs)) {
      this.#owesCancellation = due.wasAborted === true;
      this.#finish(due, due.result());
    }
  }

  async cancel(): Promise<void> {
    if (this.next !== undefined) this.#world.cancelsNextRun = true;
    this.#isCancelledAgain = this.#isCancelled;
    if (this.#isCancelled) return;
    this.#isCancelled = true;
    const running = this.pending.filter((each) => this.#isRunning(each));
    const waiting = this.pending.filter((each) => !running.includes(each));
    const aborted = running.filter(({ step }) => step?.honoursAbort).toSorted((a, b) => startOf(a) - startOf(b));
    for (const step of running) step.wasAborted = true;
    for (const group of [waiting, ...aborted.map((step) => [step])]) {
      for (const each of group) this.#finish(each, CANCELLED);
      await this.#turn();
    }
  }

  #isRunning(operation: Pending): boolean {
    return startOf(operation) < this.#world.nowMs;
  }

  async #turn(): Promise<void> {
    await turn();
    this.#owesCancellation = false;
    if (this.#intercepted.length > 0) {
      for (const reject of this.#intercepted.splice(0)) reject(CANCELLED);
      await turn();
    }
    if (this.#end === undefined && this.next === undefined) return;
    this.pending = this.pending.filter((each) => (this.#hasFailed ? this.#isRunning(each) : each.kind !== 'wait'));
  }

  /** A later cancellation, which the durable run forces, rejects the waits, once no step or child is open. */
  #deliverRepeatedCancellation(): boolean {
    const { pending } = this;
    if (!this.#isCancelledAgain || pending.length === 0 || pending.some(({ kind }) => kind !== 'wait')) return false;
    this.#isCancelledAgain = false;
    for (const wait of pending) this.#finish(wait, CANCELLED);
    return true;
  }

  #deliverSignal(): boolean {
    for (const signal of this.#world.signals) {
      const wait = this.pending.find(({ takes }) => takes?.(signal.name));
      if (wait === undefined) continue;
      this.#world.signals = this.#world.signals.filter((other) => other !== signal);
      this.#finish(wait, { items: [signal.atMs] });
      return true;
    }
    return false;
  }

  #finish(operation: Pending, outcome: unknown): void {
    this.pending = this.pending.filter((other) => other !== operation);
    if (outcome instanceof Error) operation.reject(outcome);
    else operation.resolve(outcome);
  }

  #start<T>(ms: number, operation: Omit<Pending, 'dueMs' | 'resolve' | 'reject'>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#owesCancellation) this.#intercepted.push(reject);
      else this.pending.push({ ...operation, dueMs: this.#world.nowMs + ms, resolve: resolve as never, reject });
    });
  }

  #stepResult({ name, fails, result }: StepPlan): unknown {
    if (fails) return coded('WORKFLOW_STEP_FAILED');
    this.#world.observed.effects.push(`do ${name} ${result}`);
    this.#undo.push(`undo ${name} ${result}`);
    return { items: [result] };
  }

  #operations(): Operations {
    return {
      run: this.number,
      step: (step) =>
        this.#start(step.waitMs + step.runMs, { kind: 'step', step, result: () => this.#stepResult(step) }),
      child: ({ runMs, fails, value }) => {
        const result = fails ? coded('WORKFLOW_FAILED') : { items: [...value.items, 7] };
        return this.#start(runMs, { kind: 'child', result: () => result });
      },
      sleep: (ms) => this.#start(ms, { kind: 'wait', result: () => undefined }),
      signal: (name, ms, hasLost) =>
        this.#start(ms, { kind: 'wait', result: () => undefined, takes: (sent) => sent === name && !hasLost() }),
      all: (these) => Promise.all(these),
      race: (entries) => Promise.race(Object.values(entries)) as never,
      query: (_name, answer) => void (this.trace = answer),
      continueAsNew: (input) => {
        if (this.#isCancelled) return Promise.reject(CANCELLED);
        this.next = structuredClone(input);
        return new Promise(() => undefined);
      },
    };
  }
}
