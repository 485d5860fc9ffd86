// Implements `flow.callback` as two commands: one records a new token, and one waits for the answer.
//
// An answer by token travels as an update. An answer by key is buffered in a controller for that key, until the
// workflow takes it (`records/callback-keys.ts`).
import { OptionChecker } from '../../../core/base/options.js';
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { Callback, CallbackOptions } from '../../define/definition.js';
import type { RunnableWorkflow } from '../../define/runnable-workflow.js';
import { checkSchema } from '../../define/workflow-plans.js';
import { answerNameOf } from '../../events/callback-tokens.js';
import type { Command } from '../command.js';
import type { WorkflowCommandSpec } from '../command-specs.js';

type Options = CallbackOptions<StandardSchemaV1 | undefined>;

interface CallbackHost {
  readonly workflow: RunnableWorkflow;
  issue(name: string, work: WorkflowCommandSpec): Command;
}

/** `flow.race` does not stop either command, because a token stays valid while the code does something else. */
export function openCallback(host: CallbackHost, name: string, options: Options = {}): Promise<Callback<unknown>> {
  const wait = checkCallback(host.workflow, name, options);
  const token = host.issue(name, { command: 'signal', awaits: 'token', schema: undefined, timeoutMs: undefined });
  return (token.promise as Promise<string>).then((value) => {
    const callback = { token: value, answerName: answerNameOf(value), key: wait.key };
    const work = { command: 'signal', awaits: 'callback', schema: wait.payload, timeoutMs: wait.timeoutMs } as const;
    return { token: value, result: host.issue(name, { ...work, callback }).promise };
  });
}

/** Returns a copy of the options. @throws ConfigurationError */
function checkCallback(
  { options: { triggers = [] } }: RunnableWorkflow,
  name: string,
  options: Options,
): Options & {
  readonly timeoutMs: number | undefined;
} {
  const check = new OptionChecker(`callback ${JSON.stringify(name)}`);
  check.required({ name }, { name: 'a non-empty string' });
  check.nonEmptyString('name', name);
  check.options(options, ['payload', 'key', 'timeoutMs']);
  const { payload, key } = options;
  const timeoutMs = typeof options.timeoutMs === 'number' ? Math.max(0, options.timeoutMs) : options.timeoutMs;
  checkSchema('payload', payload, check);
  check.nonEmptyString('key', key);
  check.durationMs('timeoutMs', timeoutMs);
  if (key !== undefined && !triggers.some((each) => each.kind === 'callback' && each.callback === name)) {
    check.problem('nothing can answer its "key"; add resolveOn() with this callback name to the "triggers" option');
  }
  check.throwIfAny();
  return { payload, key, timeoutMs };
}
