// The workflow store and the definitions as a rehearsal uses them: only for reading.
import { PulseworkError } from '../../../../core/base/errors.js';
import { endsWithin, releaseOnArrival } from '../../../../core/base/async/waits.js';
import type { WorkflowKey, WorkflowReader, WorkflowStore } from '../../../../ports/workflow/workflow-store.js';
import type { ResolvedRuntimeOptions } from '../../../../handlers/plan/runtime-options.js';
import type { DeclaredWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import type { ValidationDependencies } from '../../../../workflow/intake/event-validation.js';
import type { CallPolicy } from '../../../../workflow/storage/store-calls.js';
import { WorkflowRecords } from '../../../../workflow/storage/workflow-records.js';
import type { PulseworkConfig } from '../../config.js';

type CallLimits = Pick<ResolvedRuntimeOptions, 'clock' | 'callTimeoutMs'>;

export interface StoredWorkflows extends ValidationDependencies {
  close(): Promise<void>;
}

/** Returns undefined if the store has no tables. A store of the user is opened in the ordinary way. */
export async function openStoredWorkflows(
  store: WorkflowStore,
  declared: readonly DeclaredWorkflow[],
  options: CallLimits & Pick<PulseworkConfig, 'workflowCodec'>,
): Promise<StoredWorkflows | undefined> {
  const opening = store.openReadOnly?.() ?? store.open().then(() => store);
  const reader = await withinCallTimeout('opening the workflow store', opening, options).catch((error: unknown) => {
    releaseOnArrival(opening, (late) => late?.close());
    throw error;
  });
  if (reader === undefined) return undefined;
  const policy: CallPolicy = ({ label }, attempt) => withinCallTimeout(label, attempt(), options);
  const newestFirst = declared.toSorted((a, b) => b.options.version - a.options.version);
  return {
    records: WorkflowRecords.of(withOnlyReads(reader), { clock: options.clock, codec: options.workflowCodec, policy }),
    close: () => reader.close(),
    versions: (name) => newestFirst.filter((each) => each.name === name),
  };
}

/** @throws store errors */
export async function isStored(key: WorkflowKey, stored: StoredWorkflows): Promise<boolean> {
  return (await stored.records.runs.getOutline(key)) !== undefined;
}

/** The rules of the engine expect a whole store. A call of any other method throws. */
function withOnlyReads(reader: WorkflowReader): WorkflowStore {
  const reads: Omit<WorkflowReader, 'close'> = {
    get: (key) => reader.get(key),
    read: (key, limits) => reader.read(key, limits),
    list: (filter) => reader.list(filter),
    count: (...args) => reader.count(...args),
  };
  return reads as WorkflowStore;
}

/** @throws PulseworkError CALL_TIMED_OUT, or the error of `call` */
export async function withinCallTimeout<T>(what: string, call: Promise<T>, limits: CallLimits): Promise<T> {
  if (await endsWithin(limits.clock, Promise.allSettled([call]), limits.callTimeoutMs)) return call;
  throw new PulseworkError('CALL_TIMED_OUT', `${what} took longer than ${limits.callTimeoutMs} ms`);
}
