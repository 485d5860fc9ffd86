// Runs a program from `deadlines-program.ts`. A workflow or scope with `graceMs` must start nothing after its grace
// period, and must end with that period or with its last compensation. No ended scope may keep the lock.
import { minutes, poison } from 'pulsework';
import { replayHistory, testWorkflow, type FakeClock } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow, type RunningStep } from 'pulsework/workflow';
import { z } from 'zod';
import { codeOf } from '../../support/workflow/ledger-workflow.js';
import { isAccepted } from '../refused-retries.js';
import {
  generateDeadlines,
  type Bound,
  type DeadlineBlock,
  type DeadlineProgram,
  type DeadlineStatement,
  type DeadlineStep,
} from './deadlines-program.js';

const COMPENSATION_MS = 200;
const ignore = (): void => undefined;

/** The workflow, or one call of `flow.scope`. */
interface Region {
  readonly name: string;
  readonly graceEndMs: number;
}

/** @returns the violations. The text before the colon names the rule. */
export async function runDeadlines(seed: number): Promise<readonly string[]> {
  const program = generateDeadlines(seed);
  const world = new DeadlineWorld(program);
  await world.run();
  return [...world.violations].map((violation) => `${violation} in ${JSON.stringify(program)}`);
}

class DeadlineWorld {
  readonly violations = new Set<string>();
  readonly #program: DeadlineProgram;
  /** When each attempt of a step with a compensation, and each compensation, began and ended. */
  readonly #undoWork: { readonly regions: readonly Region[]; readonly startedMs: number; endedMs: number }[] = [];
  readonly #scopeEnds = new Map<string, { readonly region: Region; readonly atMs: number }>();
  /** The idempotency keys of the effects that need a compensation. */
  readonly #effects = new Set<string>();
  #clock!: FakeClock;
  #startedMs = 0;

  constructor(program: DeadlineProgram) {
    this.#program = program;
  }

  async run(): Promise<void> {
    const { bounded, timeoutMs, graceMs } = this.#program;
    const common = { version: 1, input: z.null() };
    const bound = bounded === 'workflow' && { timeoutMs, graceMs };
    const main = defineWorkflow({
      // No operator answers a rollback that waits at a step which a timeout has stopped.
      onStepExhausted: 'fail',
      name: 'main',
      ...common,
      ...bound,
      run: (flow) => this.#main(flow),
    });
    const child = defineWorkflow({ name: 'child', ...common, run: (flow) => flow.sleep('work', 700) });
    const test = await testWorkflow([main, child], {
      logger: { debug: ignore, info: ignore, warn: ignore, error: ignore },
    });
    try {
      this.#clock = test.clock;
      this.#startedMs = test.clock.now();
      await test.start(main, { id: 'A', input: null });
      await test.advanceBy(minutes(1));
      const { status, endedMs, error } = (await test.describe(main, 'A'))!;
      if (endedMs === undefined) return void this.violations.add(`never ends: ${status} ${error?.message}`);
      this.#checkEnd({ name: 'workflow', graceEndMs: this.#startedMs + timeoutMs + graceMs! }, endedMs);
      for (const { region, atMs } of this.#scopeEnds.values()) this.#checkEnd(region, atMs);
      if (status !== 'completed' && this.#effects.size > 0) this.violations.add(`not compensated: ${status}`);
      await replayHistory(main, await test.history(main, 'A')).catch((problem: unknown) =>
        this.violations.add(`history does not replay: ${String(problem)}`),
      );
      if (bounded === 'workflow') return;
      if (!(await isAccepted(test.retry(main, 'A', { keepFinished: true })))) return;
      await test.advanceBy(minutes(1));
      const retried = await test.describe(main, 'A');
      if (retried?.status !== 'completed') this.violations.add(`retry does not complete: ${retried?.error?.message}`);
    } finally {
      await test.close();
    }
  }

  /** Only an unbroken sequence of compensation work may delay the end. */
  #checkEnd({ name, graceEndMs }: Region, endedMs: number): void {
    let latestMs = graceEndMs;
    for (const work of this.#undoWork) {
      if (work.startedMs <= latestMs && (name === 'workflow' || work.regions.some((each) => each.name === name))) {
        latestMs = Math.max(latestMs, work.endedMs);
      }
    }
    if (endedMs > latestMs) this.violations.add(`ends late: ${name} by ${endedMs - latestMs} ms`);
  }

  async #main(flow: ExtendedFlow): Promise<void> {
    const { bounded, body, timeoutMs, graceMs } = this.#program;
    const code: Code = { flow, lock: Promise.resolve(), scopeCount: 0 };
    if (bounded === 'workflow') {
      return this.#block(code, body, [{ name: 'workflow', graceEndMs: this.#startedMs + timeoutMs + graceMs! }]);
    }
    await this.#scope(code, { name: 'all', body, timeoutMs, graceMs }, []).catch(ignore);
    await code.lock;
    await flow.step('last', () => (flow.run === 1 ? poison('down') : undefined));
  }

  async #block(code: Code, block: DeadlineBlock, regions: readonly Region[]): Promise<void> {
    for (const statement of block) await this.#statement(code, statement, regions);
  }

  async #statement(code: Code, statement: DeadlineStatement, regions: readonly Region[]): Promise<unknown> {
    const { flow } = code;
    switch (statement.kind) {
      case 'step':
        return this.#step(flow, statement, regions);
      case 'sleep':
        return flow.sleep('sleep', statement.ms);
      case 'signal':
        return flow.signal('never');
      case 'remote':
        return flow.step('ask', { topic: 'unanswered', input: null });
      case 'child':
        return flow.child('child', null);
      case 'catch':
        return this.#block(code, statement.body, regions).catch(ignore);
      case 'all':
        return Promise.allSettled(statement.branches.map((branch) => this.#block(code, branch, regions)));
      case 'scope':
        return this.#scope(code, statement, regions);
      case 'lock': {
        const result = code.lock.then(() => this.#block(code, statement.body, regions));
        code.lock = result.catch(ignore);
        return result;
      }
      case 'loop':
        for (;;) await this.#block(code, statement.body, regions).catch(ignore);
    }
  }

  async #scope(
    code: Code,
    { name: label, body, timeoutMs, graceMs }: Bound & { readonly name: string; readonly body: DeadlineBlock },
    outer: readonly Region[],
  ): Promise<void> {
    const { flow } = code;
    const name = `${label}/${code.scopeCount++}`;
    const region = { name, graceEndMs: flow.now() + timeoutMs + (graceMs ?? Infinity) };
    try {
      await flow.scope(name, () => this.#block(code, body, [...outer, region]), { timeoutMs, graceMs });
    } catch (error) {
      if (codeOf(error) === 'WORKFLOW_TIMED_OUT' && outer.some((each) => String(error).includes(`"${each.name}"`))) {
        this.violations.add(`reports an outer deadline: ${name}`);
      }
      throw error;
    } finally {
      if (flow.run === 1) this.#scopeEnds.set(name, { region, atMs: flow.now() });
    }
  }

  #step(flow: ExtendedFlow, step: DeadlineStep, regions: readonly Region[]): Promise<unknown> {
    const { name, ms, honoursAbort, hasCompensation, reruns } = step;
    const work = async (duration: number, isUndoWork: boolean, signal?: AbortSignal): Promise<void> => {
      const span = { regions, startedMs: this.#clock.now(), endedMs: Infinity };
      if (isUndoWork) this.#undoWork.push(span);
      await new Promise<void>((resolve) => {
        this.#clock.setTimer(duration, resolve);
        signal?.addEventListener('abort', () => resolve());
      });
      span.endedMs = this.#clock.now();
      signal?.throwIfAborted();
    };
    const run = async ({ signal, attempt, idempotencyKey }: RunningStep): Promise<string> => {
      const isLate = regions.some(({ graceEndMs }) => this.#clock.now() >= graceEndMs);
      // A step that `onCancel` runs again is compensation work.
      if (isLate && flow.run === 1 && !(attempt > 1 && hasCompensation)) this.violations.add(`starts late: ${name}`);
      await work(ms, hasCompensation, honoursAbort ? signal : undefined);
      if (hasCompensation) this.#effects.add(idempotencyKey);
      return idempotencyKey;
    };
    const undo = (key: string): Promise<unknown> => work(COMPENSATION_MS, true).then(() => this.#effects.delete(key));
    return flow.step(name, run, {
      compensate: hasCompensation ? undo : undefined,
      onCancel: reruns ? 'rerun' : 'stop',
    });
  }
}

/** The state of one execution of the method. */
interface Code {
  readonly flow: ExtendedFlow;
  lock: Promise<unknown>;
  scopeCount: number;
}
