// Checks an event against the schemas of its workflow.
//
// The schema's output is stored with each accepted input and signal, so a later schema cannot reject or change it.
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { WorkflowEvent, WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { findVersion, type DeclaredWorkflow } from '../define/runnable-workflow.js';
import { signalOfStartEvent, type EventMessage, type StartEvent, type InboxMessage } from '../events/event-message.js';
import { updateNameOf } from '../storage/events/update-events.js';
import { acceptValue, type AcceptResult } from '../values/accepted-values.js';
import type { IntakeDependencies } from './intake-dependencies.js';

export type ValidationDependencies = Pick<IntakeDependencies, 'records' | 'versions'>;

/** The event with the proof of its acceptance, or the reason why it is permanently invalid. */
type Validated<Event> = { readonly event: Event } | { readonly problem: string };

/** A valid start comes back with the version of the run that it would begin. */
export async function validateEvent(
  key: WorkflowKey,
  event: EventMessage,
  deps: ValidationDependencies,
): Promise<Validated<EventMessage>> {
  if (event.kind === 'result' || event.kind === 'restart') return { event };
  if (event.kind !== 'start') return validateSignal(key, event, undefined, deps);
  const start = await validateInput(event, deps.versions(key.name));
  const signal = signalOfStartEvent(event);
  if ('problem' in start || signal === undefined) return start;
  const checked = await validateSignal(key, signal, start.event.version, deps);
  if ('problem' in checked) return checked;
  return { event: { ...start.event, signal: event.signal && { ...event.signal, accepted: checked.event.accepted } } };
}

async function validateInput(event: StartEvent, versions: readonly DeclaredWorkflow[]): Promise<Validated<StartEvent>> {
  let problem: string | undefined;
  for (const { options } of candidatesToStart(event, versions)) {
    const checked = await acceptValue(options.input, event.input, options.version);
    if ('problem' in checked) problem ??= checked.problem;
    else return { event: { ...event, version: options.version, acceptedInput: checked.acceptance } };
  }
  const version = event.version ?? event.oldestVersion ?? 0;
  // The run waits for a worker with that version, which validates the input.
  if (problem === undefined || version > (versions[0]?.options.version ?? 0)) {
    return { event: { ...event, version, acceptedInput: undefined } };
  }
  return { problem: `its input does not match the schema: ${problem}` };
}

/** The newest version stands in for a removed one, but not for one that this process does not have yet. */
function candidatesToStart(
  { version, oldestVersion = Infinity }: StartEvent,
  versions: readonly DeclaredWorkflow[],
): readonly DeclaredWorkflow[] {
  if (version === undefined) return versions.filter(({ options }, i) => i === 0 || options.version >= oldestVersion);
  const own = findVersion(versions, version);
  return own === undefined ? versions.slice(0, 1).filter(({ options }) => options.version > version) : [own];
}

/** @param startVersion the version of the run that the signal begins, if none is running */
async function validateSignal(
  key: WorkflowKey,
  event: InboxMessage,
  startVersion: number | undefined,
  deps: ValidationDependencies,
): Promise<Validated<InboxMessage>> {
  // The workflow validates an update, because its caller waits for the answer.
  if (updateNameOf(event) !== undefined) return { event: { ...event, accepted: versionsDeclaringUpdate(event) } };
  if (event.kind !== 'signal') return { event: { ...event, accepted: undefined } };
  const versions = deps.versions(key.name);
  const results = await Promise.all(versions.map((workflow) => acceptSignal(event, workflow)));
  const accepted = results.flatMap((result) => ('problem' in result ? [] : (result.acceptance ?? [])));
  const valid = { event: { ...event, accepted: accepted.length > 0 ? accepted : undefined } };
  if (results.every((result) => !('problem' in result))) return valid;

  const record = await deps.records.runs.get(key);
  const version = record === undefined || hasEnded(record.status) ? startVersion : record.version;
  const own = findVersion(versions, version);
  if (version !== undefined && own === undefined) return valid;
  // A signal that the run does not declare can still reach a newer version through `continueAsNew`.
  const deciding =
    own && takesSignal(own, event.name ?? '')
      ? [own]
      : versions.filter(({ options }) => options.version >= (version ?? 0));
  const verdicts = results.filter((_, i) => deciding.some((workflow) => workflow === versions[i]));
  return verdicts.every((result) => 'problem' in result) ? (verdicts[0] ?? valid) : valid;
}

/** Any producer can set this field. */
function versionsDeclaringUpdate({ accepted }: WorkflowEvent): WorkflowEvent['accepted'] {
  const version = accepted?.[0]?.version;
  return typeof version === 'number' ? [{ version }] : undefined;
}

export function takesSignal({ options: { signals } }: DeclaredWorkflow, name: string): boolean {
  return signals === undefined || Object.hasOwn(signals, name);
}

async function acceptSignal({ name = '', payload }: WorkflowEvent, workflow: DeclaredWorkflow): Promise<AcceptResult> {
  if (!takesSignal(workflow, name)) {
    return { problem: `its definition does not declare the signal ${JSON.stringify(name)}` };
  }
  const checked = await acceptValue(workflow.options.signals?.[name], payload, workflow.options.version);
  return 'problem' in checked
    ? { problem: `signal ${JSON.stringify(name)} does not match its schema: ${checked.problem}` }
    : checked;
}
