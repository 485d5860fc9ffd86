// Compares the schemas and callback keys of the new code with what waiting runs have stored, and with what senders have
// sent to completed runs.
import { groupBy } from '../../../../core/base/group-by.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { fromStoredValue } from '../../../../workflow/define/plain-value.js';
import { validateStoredValue } from '../../../../workflow/define/runnable-workflow.js';
import { isOpenCallback } from '../../../../workflow/execution/commands/waits.js';
import { normalizeReason } from '../../dead-letters/fingerprint.js';
import { hasCallbackKey } from '../base/callback-key-lookup.js';
import type { CompletedReplay, ReplayContext } from './completed-replay.js';
import { FieldUsage } from '../base/field-usage.js';
import { sourcesOf } from './missing-parts.js';
import { isMessageLabel, labelOfMessage } from './run-projection.js';
import { findSchemaProblem, storedValuesOf } from './stored-values.js';

export interface WaitingRisk {
  /** Follows the subject `3 runs`. */
  readonly text: string;
  readonly ids: readonly string[];
  readonly fix: string;
}

/** @param completed newest first. @throws store errors */
export async function findWaitingRisks(
  waiting: readonly WorkflowSnapshot[],
  completed: readonly CompletedReplay[],
  { replayer, stored }: ReplayContext,
): Promise<WaitingRisk[]> {
  const bySource = new Map<string, { readonly usage: FieldUsage; readonly ids: Set<string> }>();
  const lostKeys: { readonly name: string; readonly id: string }[] = [];
  for (const run of waiting) {
    const { id, name: workflow } = run.record;
    const { execution } = await replayer.replay(run);
    for (const { source, schema, value, parsed } of storedValuesOf(execution, run)) {
      const checked = await validateStoredValue(schema, value);
      const entry = bySource.getOrInsertComputed(source, () => ({ usage: new FieldUsage(), ids: new Set() }));
      entry.ids.add(id);
      if (!('value' in checked)) continue;
      entry.usage.add(schema, fromStoredValue(value), checked.value);
      entry.usage.compareOutputs(fromStoredValue(parsed), checked.value);
    }
    for (const { name, work, recorded } of execution.open.filter(isOpenCallback)) {
      const { key } = work.callback;
      // A worker stores the key just after the wait.
      const isSettled = recorded !== undefined && run.record.waits.some((wait) => wait.isCallback === true);
      if (key !== undefined && isSettled && !(await hasCallbackKey(stored, workflow, name, key))) {
        lostKeys.push({ name, id });
      }
    }
  }
  return [
    ...[...bySource].flatMap(([source, { usage, ids }]) =>
      usage.describeRenames().map((rename) => ({
        text: `stored values for ${source}, but the new schema ${rename}`,
        ids: [...ids],
        fix: 'if the field was renamed, read both names, or put the change in a new version',
      })),
    ),
    ...[...groupBy(lostKeys, ({ name }) => name)].map(([name, runs]) => ({
      text: `opened callback ${JSON.stringify(name)} under another key than the new code gives it`,
      ids: runs.map(({ id }) => id),
      fix: 'keep the key, or change it and its trigger in a new version',
    })),
    ...(await findRejectedSenders(waiting, completed, replayer.workflow.options.triggers ?? [])),
  ];
}

/** The latest signal of each name shows what its sender sends now. The check of the messages covers triggers. */
async function findRejectedSenders(
  waiting: readonly WorkflowSnapshot[],
  completed: readonly CompletedReplay[],
  triggers: readonly { readonly kind: string; readonly signal?: string }[],
): Promise<WaitingRisk[]> {
  const triggered = new Set(triggers.map(({ signal }) => labelOfMessage('signal', signal)));
  const sent = completed
    .filter(({ divergence }) => divergence === undefined)
    .toSorted((a, b) => (b.run.record.endedMs ?? 0) - (a.run.record.endedMs ?? 0))
    .flatMap(({ run, projection }) => storedValuesOf(projection.execution, { ...run, inbox: [] }))
    .filter(({ source }) => isMessageLabel(source) && !triggered.has(source));
  const risks = new Map<string, WaitingRisk>();
  for (const [source, [latest]] of groupBy(sent, (each) => each.source)) {
    const problem = await findSchemaProblem({ ...latest, parsed: undefined });
    const ids = waiting.filter((run) => !sourcesOf(run).has(source)).map(({ record }) => record.id);
    if (problem === undefined || ids.length === 0) continue;
    const text = `would reject ${source} as it was last sent: ${problem}`;
    risks.set(normalizeReason(text), { text, ids, fix: 'accept the old form too, or change the senders first' });
  }
  return [...risks.values()];
}
