// Checks an event against the schemas of its workflow.
import type { WorkflowEvent, WorkflowKey } from '../../ports/workflow-store.js';
import { validateStoredValue, type DeclaredWorkflow } from '../define/runnable-workflow.js';
import { signalOfStartEvent, type EventMessage, type StartEvent } from '../events/event-message.js';
import { updateNameOf } from '../events/update-events.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';

interface Dependencies extends Pick<ActivationDependencies, 'store'> {
  versions(name: string): readonly DeclaredWorkflow[];
}

/** Returns the reason if the event is permanently invalid. */
export async function findValidationProblem(
  key: WorkflowKey,
  event: EventMessage,
  deps: Dependencies,
): Promise<string | undefined> {
  const versions = deps.versions(key.name);
  if (event.kind === 'start') {
    const checked = await validateStoredValue(selectDefinitionToStart(event, versions)?.options.input, event.input);
    if ('problem' in checked) return `its input does not match the schema: ${checked.problem}`;
    const signal = signalOfStartEvent(event);
    return signal && findValidationProblem(key, signal, deps);
  }
  // The workflow validates an update, because its caller waits for the answer.
  if (event.kind !== 'signal' || updateNameOf(event) !== undefined) return undefined;
  const problems = await Promise.all(versions.map(({ options }) => findSignalProblem(event, options.signals)));
  // An older version may accept a signal that the newest version rejects.
  if (problems.includes(undefined)) return undefined;
  const existing = await deps.store('reading a workflow', (store) => store.get(key));
  const hasUnregisteredVersion =
    existing !== undefined && !versions.some(({ options }) => options.version === existing.version);
  return hasUnregisteredVersion ? undefined : problems[0];
}

/**
 * Selects the version that validated the input, or the newest version if that one was removed.
 * @returns undefined if the requested version is newer than any on this worker; the worker that runs it validates the input
 */
export function selectDefinitionToStart(
  { version }: StartEvent,
  versions: readonly DeclaredWorkflow[],
): DeclaredWorkflow | undefined {
  const [newest] = versions;
  if (version === undefined) return newest;
  const own = versions.find(({ options }) => options.version === version);
  return own ?? (version > (newest?.options.version ?? 0) ? undefined : newest);
}

async function findSignalProblem(
  { name = '', payload }: WorkflowEvent,
  signals: DeclaredWorkflow['options']['signals'],
): Promise<string | undefined> {
  if (signals === undefined) return undefined;
  if (!Object.hasOwn(signals, name)) return `its definition does not declare the signal ${JSON.stringify(name)}`;
  const checked = await validateStoredValue(signals[name], payload);
  return 'problem' in checked
    ? `signal ${JSON.stringify(name)} does not match its schema: ${checked.problem}`
    : undefined;
}
