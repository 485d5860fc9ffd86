// Watches the wait for a workflow that only a signal can move on, while other workflows keep waking. They may send that
// signal after any number of wakes, so the wait fails only if they repeat one run that cannot. Otherwise it warns.
import type { EmbeddedBroker } from '../../pulsar/broker/embedded-broker.js';
import type { WorkflowKey, WorkflowRecord, WorkflowStore } from '../../ports/workflow/workflow-store.js';
import { warnVisibly } from '../../system/process-warning.js';
import type { DeclaredWorkflow } from '../../workflow/define/runnable-workflow.js';
import { describeKey } from '../../workflow/define/workflow-errors.js';
import { isInternalRecord, recordKindOf } from '../../workflow/storage/internal/record-kinds.js';
import { describeWait } from '../../workflow/execution/command.js';
import { workflowTimeoutMs } from '../../workflow/worker/commands/workflow-timeout.js';
import type { FakeClock } from '../faults/fake-clock.js';
import type { FlowUseTracker } from './flow-use-tracker.js';
import { hasMessageInProgress, waitsOnlyForInput } from './pending-work.js';

/** Few enough for the warning to appear before a test runner's timeout. */
const WAKES_PER_CHECK = 500;
/** Allows for changes that the kit cannot see, such as a variable of the test. */
const MAX_UNCHANGED_CHECKS = 9;

interface World {
  readonly clock: FakeClock;
  readonly store: WorkflowStore;
  readonly broker: EmbeddedBroker;
  readonly workflows: readonly DeclaredWorkflow[];
  readonly flowUses: FlowUseTracker;
}

export class IdleWakeWatch {
  readonly #awaited: WorkflowKey;
  readonly #world: World;
  /** A timer that the test has set may send the signal. */
  readonly #lastTimerMs: number;
  #wakes = 0;
  #state: string | undefined;
  #unchangedChecks = 0;
  #hasWarned = false;
  /** The run of each workflow at the last check. */
  #runs: ReadonlyMap<string, number> = new Map();

  constructor(awaited: WorkflowKey, world: World) {
    this.#awaited = awaited;
    this.#world = world;
    this.#lastTimerMs = world.clock.now() + world.clock.pendingTimers.reduce((last, ms) => Math.max(last, ms), 0);
  }

  /** Call it after each jump in time. @param record undefined if the awaited workflow has not started */
  async isEndless(record: WorkflowRecord | undefined): Promise<boolean> {
    const { store, workflows } = this.#world;
    if (record !== undefined && !(await waitsOnlyForInput(store, workflows, record))) return false;
    this.#wakes += 1;
    if (this.#wakes % WAKES_PER_CHECK !== 0) return false;
    this.#warnOnce(record);
    const state = await this.#readState();
    this.#unchangedChecks = state !== undefined && state === this.#state ? this.#unchangedChecks + 1 : 0;
    this.#state = state;
    return this.#unchangedChecks >= MAX_UNCHANGED_CHECKS && this.#world.clock.now() > this.#lastTimerMs;
  }

  #warnOnce(record: WorkflowRecord | undefined): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    const what = record?.waits.map(describeWait).join(', ') ?? 'its start';
    warnVisibly(
      `testWorkflow: workflow ${describeKey(this.#awaited)} still waits for ${what} after ${WAKES_PER_CHECK} wakes of other workflows; unless one of them ends that wait, the test must do so before it awaits the result`,
    );
  }

  /** Describes all that decides what the workflows do next. @returns undefined if time alone may change that */
  async #readState(): Promise<string | undefined> {
    const { store, broker } = this.#world;
    const records = await store.list({ status: 'running', limit: Number.MAX_SAFE_INTEGER });
    if (hasMessageInProgress(broker) || records.some((each) => recordKindOf(each) === 'schedule')) return undefined;
    const running = records.filter((each) => !isInternalRecord(each));
    const states = await Promise.all(running.map((each) => this.#readStateOf(each)));
    this.#runs = new Map(running.map((each) => [describeKey(each), each.run]));
    return states.includes(undefined) ? undefined : JSON.stringify(states);
  }

  async #readStateOf(record: WorkflowRecord): Promise<readonly unknown[] | undefined> {
    const { store, workflows, flowUses } = this.#world;
    const key = describeKey(record);
    if (await waitsOnlyForInput(store, workflows, record)) {
      return [key, record.run, (await store.read(record))?.journal.length];
    }
    const hasTimeout = workflows.some(
      (workflow) => workflow.name === record.name && workflowTimeoutMs({ workflow, record }) !== undefined,
    );
    const isLooping = record.run !== this.#runs.get(key) && !hasTimeout;
    return isLooping ? [key, record.input, flowUses.countOf(record)] : undefined;
  }
}
