// The arguments of `flow.collect`, and whether a workflow that has returned may run again for further signals.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { OptionChecker } from '../../../core/base/options.js';
import type { CollectOptions } from '../../define/definition.js';
import { validateValue } from '../../define/runnable-workflow.js';
import type { Command } from '../command.js';
import type { SignalWork } from '../command-specs.js';
import { isCollect } from '../commands/collect.js';

const DEFAULT_MAX_ITEMS = 1_000;

/** @param item the schema of one signal. @throws ConfigurationError */
export function buildCollectCommand(
  options: CollectOptions,
  item: StandardSchemaV1 | undefined,
  check: OptionChecker,
): SignalWork {
  check.options(options, ['quietMs', 'maxWaitMs', 'maxItems']);
  const { quietMs, maxWaitMs, maxItems } = options;
  check.durationMs('quietMs', quietMs);
  check.durationMs('maxWaitMs', maxWaitMs);
  check.positiveInteger('maxItems', maxItems);
  if ((quietMs ?? maxWaitMs ?? maxItems) === undefined) check.problem('set "quietMs", "maxWaitMs" or "maxItems"');
  check.throwIfAny();
  const batch = {
    quietMs: quietMs ?? Infinity,
    maxWaitMs: maxWaitMs ?? Infinity,
    maxItems: maxItems ?? DEFAULT_MAX_ITEMS,
  };
  return { command: 'signal', awaits: 'batch', schema: item && arrayOf(item), timeoutMs: undefined, batch };
}

function arrayOf(item: StandardSchemaV1): StandardSchemaV1 {
  const validate = async (items: unknown): Promise<StandardSchemaV1.Result<unknown>> => {
    const results = await Promise.all((items as readonly unknown[]).map((each) => validateValue(item, each)));
    const issues = results.flatMap((result) => ('problem' in result ? { message: result.problem } : []));
    return issues.length > 0 ? { issues } : { value: results.map((result) => 'value' in result && result.value) };
  };
  return { '~standard': { version: 1, vendor: 'pulsework', validate } };
}

/**
 * Whether the method of a run that has returned may run again for further signals. It must have begun by collecting, or
 * earlier work would repeat. It must also have handled one batch or stopped at a timer, because a loop that ended for
 * any other reason has decided to take no more.
 */
export function mayCollectAgain(commands: readonly Command[]): boolean {
  const collects = commands.filter(isCollect);
  const last = collects.at(-1);
  const beginsWithWork = commands.some(({ turn, isWait }) => turn === 0 && !isWait);
  if (last === undefined || collects[0]?.turn !== 0 || beginsWithWork) return false;
  if (last.state === 'settled') return collects.every(({ turn }) => turn === 0);
  return commands.some(({ kind, turn, state }) => kind === 'sleep' && turn === last.turn && state === 'settled');
}
