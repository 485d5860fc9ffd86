// Finds the steps whose effect a cancellation may leave behind. A step that has thrown has no result to compensate,
// although its request may have succeeded.
import { redactText } from '../../../core/outcome/redaction.js';
import { ignoreOutOfReach, isDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import { hasEnded, isCommandEntry } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { workflowKeyString } from '../../../workflow/events/workflow-ids.js';
import { isChildOf, uncompletedChildren } from '../../../workflow/storage/events/left-children.js';
import { recordedKeyOf } from '../../../workflow/storage/runs/recorded-keys.js';
import { mapInGroups } from '../../../workflow/client/bulk-groups.js';
import { describeIfRegistered } from './related-runs.js';
import { buildWorkflowSpans } from './spans.js';
import type { WorkflowOperations } from './workflow-operations.js';

export interface StepAtRisk {
  readonly step: string;
  readonly idempotencyKey: string;
}

interface UnfinishedRun extends Pick<WorkflowRecord, 'parent'> {
  readonly steps: readonly StepAtRisk[];
  /** The children that a cancellation reaches. */
  readonly children: readonly WorkflowKey[];
}

interface Relative extends WorkflowKey {
  /** The workflow whose history names this one. */
  readonly parent?: WorkflowKey;
}

export class StepsAtRiskFinder {
  /** Whether the limit has kept a descendant from being read. */
  hasSkippedDescendants: boolean = false;
  /** The number of histories that are damaged or cannot be decoded. */
  unreadableCount: number = 0;
  readonly #operations: WorkflowOperations;
  /** Selected workflows may share descendants, which are read only once. */
  readonly #runByKey: Map<string, UnfinishedRun | undefined> = new Map();
  #descendantsLeft: number;

  /** @param maxDescendants how many to read, over all calls of `find` */
  constructor(operations: WorkflowOperations, maxDescendants: number = Infinity) {
    this.#operations = operations;
    this.#descendantsLeft = maxDescendants;
  }

  /** Reads in groups what `find` needs for these workflows. With a limit, `find` chooses the descendants itself. */
  async readAhead(roots: readonly WorkflowKey[]): Promise<void> {
    let level: readonly Relative[] = roots.map(({ name, id }) => ({ name, id }));
    while (level.length > 0) {
      const unread = new Map(level.map((each) => [workflowKeyString(each), each]));
      for (const text of unread.keys()) if (this.#runByKey.has(text)) unread.delete(text);
      const children: (readonly Relative[])[] = [];
      for await (const lists of mapInGroups(this.#operations, unread.values(), (each) => this.#readChildren(each))) {
        children.push(...lists);
      }
      level = this.#descendantsLeft === Infinity ? children.flat() : [];
    }
  }

  /** Includes the attached descendants, because the cancellation reaches them too. */
  async find(root: WorkflowKey): Promise<StepAtRisk[]> {
    const found: StepAtRisk[] = [];
    const family = new Map<string, readonly [WorkflowKey, WorkflowKey?]>([[workflowKeyString(root), [root]]]);
    for (const [text, [key, parent]] of family) {
      if (!this.#runByKey.has(text)) {
        if (parent !== undefined && !this.#mayReadDescendant()) break;
        await this.#read(key);
      }
      const run = this.#runByKey.get(text);
      if (!isReached(run, parent)) continue;
      for (const step of run.steps) found.push(step);
      for (const child of run.children) family.set(workflowKeyString(child), [child, key]);
    }
    return found;
  }

  async #readChildren({ parent, ...key }: Relative): Promise<readonly Relative[]> {
    const run = await this.#read(key);
    return isReached(run, parent) ? run.children.map((child) => ({ ...child, parent: key })) : [];
  }

  async #read(key: WorkflowKey): Promise<UnfinishedRun | undefined> {
    const run = await readUnfinished(this.#operations, key).catch((error: unknown) => this.#skip(error));
    this.#runByKey.set(workflowKeyString(key), run);
    return run;
  }

  /** One deleted or unreadable history must not stop the cancellation of the other workflows. */
  #skip(error: unknown): undefined {
    ignoreOutOfReach(error);
    if (isDamagedOrUnreadable(error)) this.unreadableCount += 1;
  }

  #mayReadDescendant(): boolean {
    this.#descendantsLeft -= 1;
    this.hasSkippedDescendants = this.#descendantsLeft < 0;
    return !this.hasSkippedDescendants;
  }
}

/** Another workflow may have taken the id of a child. */
function isReached(run: UnfinishedRun | undefined, parent: WorkflowKey | undefined): run is UnfinishedRun {
  return run !== undefined && (parent === undefined || isChildOf(run, parent));
}

async function readUnfinished(operations: WorkflowOperations, key: WorkflowKey): Promise<UnfinishedRun | undefined> {
  const record = await describeIfRegistered(operations, key);
  // A blocked workflow reads no cancellation, and its history may be too large to load.
  if (record === undefined || hasEnded(record.status) || record.status === 'blocked') return undefined;
  const history = await operations.snapshotOf(key);
  if (history === undefined) return undefined;
  const redact = operations.redactRuleFor(key.name);
  return {
    parent: record.parent,
    steps: stepsAtRiskIn(history).map((each) => ({ ...each, step: redactText(each.step, redact) })),
    children: uncompletedChildren(history.journal).flatMap((child) =>
      child.isDetached || child.hasFailed ? [] : child.key,
    ),
  };
}

/** The held and failing steps that a cancellation drops. */
function stepsAtRiskIn(history: WorkflowSnapshot): StepAtRisk[] {
  const { journal } = history;
  const commands = new Map(journal.filter(isCommandEntry).map((command) => [command.at, command]));
  const succeededLate = new Set(journal.flatMap((entry) => ('late' in entry ? entry.at : [])));
  return buildWorkflowSpans(history).flatMap(({ kind, at, state, error, endMs }) => {
    const command = kind === 'step' && at !== undefined ? commands.get(at) : undefined;
    const goesOn = command?.rerunsOnCancel ?? command?.rerunsByDefault ?? command?.isCleanup;
    if (
      command === undefined ||
      goesOn === true ||
      command.compensate === 'unnecessary' ||
      succeededLate.has(command.at)
    ) {
      return [];
    }
    const isUnresolved = state === 'stuck' || (endMs === undefined && error !== undefined);
    return isUnresolved ? { step: command.name, idempotencyKey: recordedKeyOf(history, command) } : [];
  });
}
