// A worker leaves a run alone if its history needs a patch or a journal format that the worker lacks, its input has
// a field that the worker's schema drops, or its limit needs a key function. The run stays due, so the next scan of a worker with
// that release takes it.
//
// A run of another workflow version needs no handover, because the store leases it only to workers with that version.
import { seconds, minutes } from '../../core/base/options.js';
import { hasEnded, unreadableFormatOf, type WorkflowWait } from '../../core/formats/workflow-journal.js';
import type {
  WorkflowSnapshot,
  WorkflowRecord,
  WorkflowChange,
  WorkflowKey,
} from '../../ports/workflow/workflow-store.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import { workflowKeyString } from '../events/workflow-ids.js';
import { Execution, type ExecutionDependencies } from '../execution/execution.js';
import { unlistedPatches } from '../execution/flow/patches.js';
import { findDroppedField } from './dropped-fields.js';
import { fieldsOfLaterReleases, findUnknownField } from './input-fields.js';
import type { ReleasePresence } from './release-presence.js';
import { fieldsOfSchema } from '../values/schema-shape.js';

/** Long enough for every other worker to have its try. */
const MIN_SKIP_MS = seconds(30);
const MAX_SKIP_MS = minutes(5);
const MAX_SKIPPED_RECORDS = 100_000;

const PATCH_PREFIX = 'patch';
const INPUT_FIELD_PREFIX = 'input field';
const FORMAT_PREFIX = 'journal format';
const HANDOVER_WAIT_PREFIX = 'a worker that knows ';

type Run = Pick<WorkflowSnapshot, 'record' | 'journal'>;

export interface HandoverDependencies extends ExecutionDependencies {
  /** Without it, an input field counts only if the run has received it or its sender has declared it. */
  presenceOf?(name: string): ReleasePresence | undefined;
}

/** @returns what the worker lacks, such as `patch "new-price"`. @throws store errors */
export async function findMissingRelease(
  workflow: RunnableWorkflow,
  run: Run,
  deps: HandoverDependencies,
): Promise<string | undefined> {
  const missing = await findMissingForReplay(workflow, run, deps);
  if (missing !== undefined) return missing;
  const field =
    (await findDroppedField(workflow.options.input, run)) ??
    (await findFieldOfLaterRelease(workflow, run.record, deps));
  return field === undefined ? undefined : `${INPUT_FIELD_PREFIX} ${JSON.stringify(field)}`;
}

/** @param missing a result of `findMissingRelease` */
export function remedyForMissing(missing: string): string {
  if (missing.startsWith(PATCH_PREFIX)) return 'keep the name in "patches.current" or "patches.retired"';
  if (missing.startsWith(INPUT_FIELD_PREFIX)) return 'keep the field in the input schema until these runs have ended';
  return missing.startsWith(FORMAT_PREFIX) ? 'upgrade Pulsework' : 'deploy the release that has it';
}

async function findFieldOfLaterRelease(
  workflow: RunnableWorkflow,
  record: WorkflowRecord,
  deps: HandoverDependencies,
): Promise<string | undefined> {
  const presence = deps.presenceOf?.(record.name);
  const { fields } = fieldsOfSchema(workflow.options.input);
  if (presence === undefined || findUnknownField(record.input, fields) === undefined) return undefined;
  // The release that started the run may be only a moment old, and a worker with no traits does not read in its scans.
  await presence.refresh();
  return findUnknownField(record.input, fields, fieldsOfLaterReleases(workflow, presence.traits));
}

/** @returns what the worker lacks to replay the history */
export async function findMissingForReplay(
  workflow: RunnableWorkflow,
  { record, journal }: Run,
  deps: ExecutionDependencies,
): Promise<string | undefined> {
  if (journal.length === 0) return undefined;
  const format = unreadableFormatOf(journal);
  if (format !== undefined) return `${FORMAT_PREFIX} ${format}`;
  const hasPatchesOption = workflow.options.patches !== undefined;
  // Releases up to 1.9.0 let a program do without the option. Its ended runs can take no wrong path any more.
  let missing = unlistedPatches(workflow, journal).filter(
    ({ declared }) => hasPatchesOption || declared !== undefined || !hasEnded(record.status),
  );
  if (missing.length > 0 && !hasPatchesOption) {
    // Only a replay shows which patches such code asks for.
    const trial = new Execution(workflow, record, deps);
    await trial.replay(journal);
    missing = missing.filter(({ name }) => !trial.patches.answers.has(name));
  }
  const [first] = missing;
  return first === undefined ? undefined : `${PATCH_PREFIX} ${JSON.stringify(first.name)}`;
}

/** @param wait the wait that `buildHandover` has added */
export function remedyForHandover({ name }: Pick<WorkflowWait, 'name'>): string {
  return remedyForMissing(name.slice(HANDOVER_WAIT_PREFIX.length));
}

/** The change that releases a run as it is, apart from a wait that says what it needs. */
export function buildHandover(
  { status, waits, error }: WorkflowRecord,
  missing: string,
  nowMs: number,
): { readonly change: WorkflowChange; readonly sinceMs: number } {
  const { sinceMs } = waits.at(-1)?.handover ?? { sinceMs: nowMs };
  const wait = { command: 'patched', name: HANDOVER_WAIT_PREFIX + missing, handover: { sinceMs } } as const;
  const others = waits.filter(({ handover }) => handover === undefined);
  return { change: { status: hasEnded(status) ? 'running' : status, waits: [...others, wait], error }, sinceMs };
}

/** The due records that this worker's scans pass over, because it has left them to other workers. */
export class SkippedRecords {
  readonly #untilMsByKey: Map<string, number> = new Map();

  get size(): number {
    return this.#untilMsByKey.size;
  }

  /** The longer a record has waited, the less often this worker looks at it again. */
  add(key: WorkflowKey, sinceMs: number, nowMs: number, latestMs: number = Infinity): void {
    const untilMs = nowMs + Math.min(MAX_SKIP_MS, Math.max(MIN_SKIP_MS, (nowMs - sinceMs) / 4));
    if (this.size < MAX_SKIPPED_RECORDS) this.#untilMsByKey.set(workflowKeyString(key), Math.min(untilMs, latestMs));
  }

  has(key: WorkflowKey): boolean {
    return this.size > 0 && this.#untilMsByKey.has(workflowKeyString(key));
  }

  removeExpired(nowMs: number): void {
    for (const [key, untilMs] of this.#untilMsByKey) if (untilMs <= nowMs) this.#untilMsByKey.delete(key);
  }
}
