// Checks the name and payload of a caller's signal.
import { describeReservedSignalName } from '../../core/formats/engine-signals.js';
import { checkOptionsArgument, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker } from '../../core/base/options.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { toValidatedStoredValue } from '../define/runnable-workflow.js';
import { invalidValueError } from '../define/workflow-errors.js';
import type { StartEvent } from '../events/event-message.js';
import { takesSignal } from '../intake/event-validation.js';
import { newEventId } from './call-arguments.js';
import type { ClientHost } from './client-host.js';
import type { SignalSendOptions } from './workflow-handle.js';

const SIGNAL_OPTIONS = {
  eventId: option.nonEmptyString(),
  requireRunning: option.boolean(),
} satisfies OptionTable<SignalSendOptions>;

/** @throws ConfigurationError; WorkflowError WORKFLOW_VALUE_INVALID */
export async function buildSignal(
  host: ClientHost,
  key: WorkflowKey,
  name: string,
  payload: unknown,
  options: SignalSendOptions,
): Promise<NonNullable<StartEvent['signal']>> {
  const check = new OptionChecker('signal');
  check.required({ name }, { name: 'a string' });
  check.nonEmptyString('name', name);
  const reserved = describeReservedSignalName(name);
  if (reserved !== undefined) check.problem(reserved);
  checkOptionsArgument(SIGNAL_OPTIONS, options, check);
  check.throwIfAny();
  const versions = host.versions(key.name);
  const eventId = options.eventId ?? newEventId(host);
  // The version of the run decides when the event is stored. Here any version may accept it.
  const results = await Promise.all(
    versions
      .filter((workflow) => takesSignal(workflow, name))
      .map((workflow) =>
        toValidatedStoredValue(workflow.options.signals?.[name], payload, `signal ${JSON.stringify(name)}`),
      ),
  );
  const checked = results.find((result) => 'value' in result) ?? results[0];
  if (checked === undefined) {
    const declared = new Set(versions.flatMap((workflow) => Object.keys(workflow.options.signals ?? {})));
    throw invalidValueError(
      key,
      `its definition does not declare the signal ${JSON.stringify(name)}; declared signals: ${[...declared].join(', ')}`,
    );
  }
  if ('problem' in checked) throw invalidValueError(key, `signal ${JSON.stringify(name)}: ${checked.problem}`);
  return { eventId, name, payload: checked.value };
}
