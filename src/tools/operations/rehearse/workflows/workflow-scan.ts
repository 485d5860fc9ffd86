// Reads every unfinished record of the store, a page at a time, and tallies what the new release would do with it.
import { toError } from '../../../../core/base/errors.js';
import { minutes } from '../../../../core/base/options.js';
import { endsWithin } from '../../../../core/base/async/waits.js';
import { isUnreadableData } from '../../../../core/formats/workflow-codec.js';
import type { WorkflowFilter, WorkflowRecord } from '../../../../ports/workflow/workflow-store.js';
import type { ResolvedRuntimeOptions } from '../../../../handlers/plan/runtime-options.js';
import { findVersion } from '../../../../workflow/define/runnable-workflow.js';
import { TRIGGER_TOPIC_SEARCH_ATTRIBUTE } from '../../../../workflow/define/triggers.js';
import { historyLimitsFor, isHistoryTooLarge } from '../../../../workflow/storage/runs/history-limits.js';
import { isInternalRecord } from '../../../../workflow/storage/internal/record-kinds.js';
import { waitsForSignal } from '../../../../workflow/execution/command.js';
import type { PulseworkConfig } from '../../config.js';
import { judgeController, type ControllerProblemKind } from './controller-verdict.js';
import { addPatchUse, type PatchUsage } from './patch-usage.js';
import { addWaitingId, type WaitingIds } from '../projection/run-sample.js';
import type { RunJudge, RunProblemKind, RunVerdict } from './run-verdict.js';
import type { RunningSchedule } from './schedule-changes.js';
import type { StoredWorkflows } from '../base/stored-workflows.js';
import { MAX_EXAMPLES, addToTally, displayText, type Tally } from '../base/tally.js';
import type { RehearsalFinding, RehearseOptions } from '../base/types.js';

/** A run that a worker resumes during the scan is listed again, instead of being missed. */
const UNFINISHED_STATUSES = ['blocked', 'stuck', 'running'] as const;
const PAGE_SIZE = 100;
/** With more, executions live long enough to be copied by the garbage collector. */
const CONCURRENT_REPLAYS = 10;
/** A larger journal is loaded and replayed alone. */
const MAX_SHARED_JOURNAL_BYTES = 128 * 1_024;
/** Ends the wait for a resolver or a schema that never answers. */
const REPLAY_TIMEOUT_MS = minutes(2);
/** Each costs a timeout, and all runs of a version may have the same loop. */
const MAX_ENDLESS_RUNS_PER_VERSION = 2;
/** In case the names are generated. */
const MAX_SIGNALS_PER_VERSION = 100;
const MAX_TRIGGER_TOPICS = 20;
/** A run with any other problem gets no further. */
const MINOR_PROBLEMS: readonly RunProblemKind[] = [
  'unblocks',
  'drops-signal',
  'lacks-input-field',
  'has-invalid-value',
];

export interface RunSubject {
  readonly kind: RunProblemKind | ControllerProblemKind | 'unknown-type';
  readonly name: string;
  /** 0 if the finding covers all versions. */
  readonly version: number;
}

/** What awaits the unfinished runs of a version. */
export interface Outlook {
  readonly findings: readonly RehearsalFinding[];
  readonly completedRuns: number;
  /** The steps and children whose results the runs have stored. */
  readonly resultSources?: readonly string[] | undefined;
  /** Why the runs could not be examined. */
  readonly failure?: string | undefined;
  /** The topics of the remote steps that the runs would send, as the code names them, with the steps' descriptions. */
  readonly remoteSteps: Readonly<Record<string, string>>;
}

export interface VersionUsage {
  readonly name: string;
  readonly version: number;
  runs: number;
  schedules: number;
  endlessRuns: number;
  readonly patches: PatchUsage[];
  /** The number of runs that wait for each signal. */
  readonly waitingBySignal: Record<string, number>;
  /** Some of the runs that replay. */
  readonly waitingIds: WaitingIds;
  /** Some of the runs that would block. */
  readonly blockingIds: string[];
  /** Some of the topics whose messages started the runs. */
  readonly triggerTopics: string[];
  outlook?: Outlook | undefined;
  /** Only versions after the first store these. */
  triggerHandlers?: readonly string[] | undefined;
}

/** Plain data, so that another process can continue the scan. */
export interface ScanState {
  statusIndex: number;
  after?: WorkflowFilter['after'];
  /** How many of the next records are replayed one at a time, because one of them never ended. */
  suspects: number;
  runs: number;
  schedules: number;
  readonly configSchedules: RunningSchedule[];
  readonly groups: Tally<RunSubject>;
  readonly versions: VersionUsage[];
}

/** Code that never yields can be stopped only from another process. */
export interface ReplaySupervision {
  readonly resumeFrom: ScanState | undefined;
  /**
   * @param fallback the state from which a new process must continue if this one hangs or dies before the next call.
   *   Undefined once no replay is running.
   */
  onReplay(fallback: ScanState | undefined): Promise<void>;
}

export interface ScanOptions
  extends
    Pick<ResolvedRuntimeOptions, 'clock' | 'environment' | 'callTimeoutMs'>,
    Pick<RehearseOptions, 'signal' | 'onProgress'> {
  readonly workflows: NonNullable<PulseworkConfig['workflows']>;
  readonly names: readonly string[];
  readonly supervision?: ReplaySupervision | undefined;
}

const NEVER_ENDS: RunVerdict = { problems: [{ kind: 'never-ends' }] };
const BEHIND_ENDLESS_RUNS: RunVerdict = {
  problems: [{ kind: 'not-replayed', cause: 'the replays of other runs never ended' }],
};

export function emptyScanState(): ScanState {
  return { statusIndex: 0, suspects: 0, runs: 0, schedules: 0, configSchedules: [], groups: {}, versions: [] };
}

export class WorkflowScan {
  readonly state: ScanState;
  readonly #stored: StoredWorkflows;
  readonly #options: ScanOptions;
  readonly #judge: RunJudge;

  constructor(stored: StoredWorkflows, judge: RunJudge, options: ScanOptions) {
    this.#stored = stored;
    this.#options = options;
    this.state = options.supervision?.resumeFrom ?? emptyScanState();
    this.#judge = judge;
  }

  /** @throws store errors, which leave the results so far in `state` */
  async run(): Promise<void> {
    const { state } = this;
    const { names, signal, onProgress } = this.#options;
    const counts = await this.#stored.records.runs.countUnfinished(names);
    const total = counts.reduce((sum, { count }) => sum + count, 0);
    while (state.statusIndex < UNFINISHED_STATUSES.length) {
      for (let loading = this.#loadPage(state.after), page = await loading; page.length > 0; page = await loading) {
        signal?.throwIfAborted();
        // The database works on the next page during the replays.
        loading = this.#loadPage(page.at(-1)?.record);
        loading.catch(() => undefined);
        await this.#judgePage(page);
        onProgress?.({ subject: 'workflows', done: state.runs, total: Math.max(total, state.runs) });
      }
      state.statusIndex += 1;
      state.after = undefined;
    }
  }

  async #loadPage(after: WorkflowFilter['after']): Promise<readonly LoadedRecord[]> {
    const filter = { status: UNFINISHED_STATUSES[this.state.statusIndex], after, limit: PAGE_SIZE };
    const { runs } = this.#stored.records;
    const records = await runs.listOutlines(filter);
    const own = records.filter(({ name }) => this.#options.names.includes(name));
    const reads = await runs.readAll(own, { maxJournalBytes: MAX_SHARED_JOURNAL_BYTES });
    return records.map((record) => {
      const read = reads[own.indexOf(record)];
      if (read === undefined) return { record };
      return read.status === 'fulfilled' ? { record, snapshot: read.value } : { record, error: toError(read.reason) };
    });
  }

  /** Takes the records in order, so that the state always marks one position. */
  async #judgePage(page: readonly LoadedRecord[]): Promise<void> {
    let group: LoadedRecord[] = [];
    for (const loaded of page) {
      if (loaded.error === undefined && !isInternalRecord(loaded.record) && this.state.suspects === 0) {
        group.push(loaded);
        continue;
      }
      await this.#judgeTogether(group);
      await this.#judgeTogether([loaded]);
      group = [];
    }
    await this.#judgeTogether(group);
  }

  async #judgeTogether(group: readonly LoadedRecord[]): Promise<void> {
    const [first] = group;
    if (first === undefined) return;
    const { state } = this;
    const { clock, supervision, names } = this.#options;
    if (isInternalRecord(first.record)) return this.#judgeController(first.record);
    if (supervision !== undefined && group.some(({ record }) => names.includes(record.name))) {
      const fallback = structuredClone(state);
      if (group.length > 1) fallback.suspects = group.length;
      else this.#addRun(fallback, first.record, NEVER_ENDS);
      await supervision.onReplay(fallback);
    }
    const verdicts = new Map<LoadedRecord, RunVerdict | undefined>();
    const queue = group.values();
    const judgeQueue = async (): Promise<void> => {
      for (const each of queue) {
        verdicts.set(each, NEVER_ENDS);
        verdicts.set(each, await this.#judgeRun(each));
      }
    };
    const judging = Promise.all(Array.from({ length: CONCURRENT_REPLAYS }, judgeQueue));
    if (await endsWithin(clock, Promise.allSettled([judging]), REPLAY_TIMEOUT_MS)) await judging;
    for (const each of group) {
      this.#addRun(state, each.record, verdicts.has(each) ? verdicts.get(each) : BEHIND_ENDLESS_RUNS);
    }
  }

  /** @returns undefined for a run of another type, or one that is gone. @throws if the store fails */
  async #judgeRun({ record, snapshot: small, error }: LoadedRecord): Promise<RunVerdict | undefined> {
    if (small === undefined && error === undefined) return undefined;
    if (usageOf(this.state, record).endlessRuns >= MAX_ENDLESS_RUNS_PER_VERSION) return BEHIND_ENDLESS_RUNS;
    let snapshot = small;
    try {
      const { maxLoadedBytes } = historyLimitsFor(this.#options.environment.heapLimitBytes());
      snapshot ??= await this.#stored.records.runs.read(record, { maxJournalBytes: maxLoadedBytes });
    } catch (thrown) {
      const { message: cause } = toError(thrown);
      if (isHistoryTooLarge({ message: cause })) return { problems: [{ kind: 'too-large', cause }] };
      if (isUnreadableData(thrown)) return { problems: [{ kind: 'unreadable', cause }] };
      // One record may be damaged, but a store that is down ends the scan.
      await this.#stored.records.runs.get({ name: record.name, id: `${record.id}/` });
      return { problems: [{ kind: 'not-replayed', cause }] };
    }
    if (snapshot === undefined || snapshot.record.endedMs !== undefined) return undefined;
    return this.#judge.judge(snapshot).catch((thrown: unknown): RunVerdict => ({
      problems: [{ kind: 'not-replayed', cause: toError(thrown).message }],
    }));
  }

  #addRun(state: ScanState, record: WorkflowRecord, verdict: RunVerdict | undefined): void {
    const { name, version, id } = record;
    const { redact } = this.#options.workflows;
    advancePast(state, record);
    if (!this.#options.names.includes(name)) {
      return addToTally(state.groups, { kind: 'unknown-type', name, version: 0 }, { id }, redact);
    }
    if (verdict === undefined) return;
    const usage = usageOf(state, record);
    state.runs += 1;
    usage.runs += 1;
    if (verdict === NEVER_ENDS) usage.endlessRuns += 1;
    countSignalWaits(usage, record);
    addTriggerTopic(usage, record);
    if (verdict.problems.every(({ kind }) => MINOR_PROBLEMS.includes(kind))) addWaitingId(usage.waitingIds, record);
    else if (verdict.problems[0]?.kind === 'blocks' && usage.blockingIds.length < MAX_EXAMPLES) {
      usage.blockingIds.push(id);
    }
    const problems = new Map(verdict.problems.map((each) => [`${each.kind} ${each.cause}`, each]));
    for (const { kind, cause } of problems.values()) {
      addToTally(state.groups, { kind, name, version }, { id, cause }, redact);
    }
    for (const use of verdict.patches ?? []) addPatchUse(usage.patches, use, () => displayText(id, redact));
  }

  async #judgeController(record: WorkflowRecord): Promise<void> {
    const { state } = this;
    const verdict = await judgeController(record, this.#stored);
    advancePast(state, record);
    if (verdict === undefined) return;
    const { name, version, isSchedule, kind, cause, triggerHandlers, fromConfig } = verdict;
    if (fromConfig !== undefined) state.configSchedules.push(fromConfig);
    if (triggerHandlers !== undefined) usageOf(state, verdict).triggerHandlers = triggerHandlers;
    if (isSchedule && this.#options.names.includes(name)) state.schedules += 1;
    if (isSchedule && findVersion(this.#stored.versions(name), version) !== undefined) {
      usageOf(state, verdict).schedules += 1;
    }
    if (kind !== undefined) {
      addToTally(state.groups, { kind, name, version }, { id: record.id, cause }, this.#options.workflows.redact);
    }
  }
}

interface LoadedRecord {
  readonly record: WorkflowRecord;
  readonly snapshot?: Parameters<RunJudge['judge']>[0] | undefined;
  /** Why the run must be read again, alone. */
  readonly error?: Error | undefined;
}

function advancePast(state: ScanState, { createdMs, name, id }: WorkflowRecord): void {
  state.after = { createdMs, name, id };
  state.suspects = Math.max(0, state.suspects - 1);
}

function countSignalWaits({ waitingBySignal: counts }: VersionUsage, { waits }: WorkflowRecord): void {
  for (const { name } of waits.filter(waitsForSignal)) {
    if (Object.hasOwn(counts, name)) counts[name] = (counts[name] ?? 0) + 1;
    else if (Object.keys(counts).length < MAX_SIGNALS_PER_VERSION) counts[name] = 1;
  }
}

function addTriggerTopic({ triggerTopics: topics }: VersionUsage, { attributes }: WorkflowRecord): void {
  const topic = attributes[TRIGGER_TOPIC_SEARCH_ATTRIBUTE];
  if (topic !== undefined && !topics.includes(topic) && topics.length < MAX_TRIGGER_TOPICS) topics.push(topic);
}

function usageOf({ versions }: ScanState, { name, version }: Pick<VersionUsage, 'name' | 'version'>): VersionUsage {
  let usage = versions.find((each) => each.name === name && each.version === version);
  if (usage === undefined) {
    versions.push(
      (usage = {
        name,
        version,
        runs: 0,
        schedules: 0,
        endlessRuns: 0,
        patches: [],
        waitingBySignal: {},
        waitingIds: {},
        blockingIds: [],
        triggerTopics: [],
      }),
    );
  }
  return usage;
}
