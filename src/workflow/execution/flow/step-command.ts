// Validates the arguments of `flow.step` and applies defaults.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { describeValue } from '../../../core/base/errors.js';
import type { MessageOptions } from '../../../core/message/message.js';
import { checkOptions, option } from '../../../core/base/option-table.js';
import { OptionChecker } from '../../../core/base/options.js';
import { checkRedeliveryPolicy, resolveRedeliveryPolicy } from '../../../core/outcome/redelivery-policy.js';
import { isTopic, topic as topicNamed, type Topic } from '../../../core/message/topic.js';
import type { EffectStore } from '../../../ports/effect-store.js';
import type { ResolvedCompensation, ResolvedStepPolicy, RemoteStepSpec, StepSpec, UndoSpec } from '../command-specs.js';
import type { RunningStep, StepOptions, StepPolicy } from '../../define/step-options.js';
import { deepCopyData } from '../../define/plain-value.js';
import { checkStepLimit } from '../../define/step-limit.js';
import { isCompensationWord, undoSpecOf } from '../sagas/compensation-words.js';

interface RemoteStepArgument {
  readonly topic: Topic<never> | string;
  readonly input?: unknown;
  readonly result?: StandardSchemaV1 | undefined;
  readonly message?: MessageOptions | undefined;
}

interface RemoteCompensationArgument extends StepPolicy {
  readonly topic: Topic<never> | string;
  readonly input: (done: never) => unknown;
  readonly message?: MessageOptions | undefined;
}

/** The second argument of `flow.step`. */
export type StepArgument = ((context: RunningStep) => unknown) | RemoteStepArgument;

export type CompensationArgument = NonNullable<StepOptions<never>['compensate']> | RemoteCompensationArgument;

type StepOptionsArgument = StepOptions<never> & { readonly effects?: EffectStore<object> | undefined };

/** What a local compensation takes from its step. */
type InheritedOptions = Pick<StepOptionsArgument, 'effects' | 'limit'>;

const DEFAULT_POLICY = resolveRedeliveryPolicy(undefined);
const EFFECTS_OPTION = {
  effects: option.methods(['open', 'begin'], 'e.g. postgresEffects({ pool })'),
};

/** @throws ConfigurationError listing every problem */
export function createStepSpec(name: string, work: StepArgument, options?: StepOptionsArgument): StepSpec {
  if (options === undefined && typeof work === 'function') {
    return { run: work, policy: DEFAULT_POLICY, timeoutMs: undefined, compensate: undefined };
  }
  return createCheckedStepSpec(name, work, options);
}

function createCheckedStepSpec(name: string, work: StepArgument, options: StepOptionsArgument = {}): StepSpec {
  const check = new OptionChecker(`step ${JSON.stringify(name)}`);
  if (typeof work !== 'function') checkRemoteStep(work, check);
  check.options(options, [
    'redelivery',
    'timeoutMs',
    'heartbeatTimeoutMs',
    'compensate',
    'onCancel',
    'onExhausted',
    'effects',
    'limit',
  ]);
  if (typeof work !== 'function') checkOptionsOfRemoteStep(options, check);
  checkStepLimit('limit', options.limit, check);
  check.oneOf('onCancel', options.onCancel, ['stop', 'rerun', 'finish']);
  check.oneOf('onExhausted', options.onExhausted, ['fail', 'hold']);
  checkPolicy(options, check);
  const { compensate, effects, limit } = options;
  if (effects !== undefined) checkOptions(EFFECTS_OPTION, { effects }, check);
  if (compensate !== undefined) checkCompensation(compensate, check);
  checkPointOfNoReturn(options, check);
  check.throwIfAny();
  const input = typeof work === 'function' ? undefined : deepCopyData(work.input);
  const done = typeof work === 'function' ? { run: work } : { remote: createRemoteStepSpec(work, () => input) };
  const minDefaultTimeoutMs = options.timeoutMs ?? (options.heartbeatTimeoutMs === undefined ? undefined : Infinity);
  const undo = resolveUndo(compensate, { effects, limit });
  return {
    ...done,
    onCancel: options.onCancel,
    rerunsOnCancel: options.onCancel === 'rerun' || options.onCancel === 'finish',
    isCleanup: options.onCancel === 'finish',
    onExhausted: options.onExhausted,
    ...resolveStepPolicy(options),
    effects,
    limit,
    word: undo.word,
    compensate: undo.compensate && { ...undo.compensate, minDefaultTimeoutMs },
  };
}

function checkOptionsOfRemoteStep(
  { heartbeatTimeoutMs, effects, limit }: StepOptionsArgument,
  check: OptionChecker,
): void {
  if (heartbeatTimeoutMs !== undefined) {
    check.problem('a remote step cannot send heartbeats; use "timeoutMs" instead of "heartbeatTimeoutMs"');
  }
  if (effects !== undefined) {
    check.problem('a remote step has no transaction on this worker; give its handler the "effects" option instead');
  }
  if (limit !== undefined) {
    check.problem(
      'a remote step cannot have a "limit", because its handler decides when it runs; limit that handler instead',
    );
  }
}

function checkPointOfNoReturn({ compensate, onCancel, onExhausted }: StepOptionsArgument, check: OptionChecker): void {
  if (compensate !== 'impossible' || (onCancel !== 'stop' && onExhausted !== 'fail')) return;
  check.problem(`a step with compensate: 'impossible' needs a result; remove onCancel: 'stop' and onExhausted: 'fail'`);
}

function checkRemoteStep(work: unknown, check: OptionChecker): void {
  if (typeof work !== 'object' || work === null) {
    return check.problem(
      `the second argument must be a function, or { topic, input } for a remote step, got ${describeValue(work)}`,
    );
  }
  const given = work as Readonly<Record<string, unknown>>;
  check.unknownOptions(given, ['topic', 'input', 'result', 'message']);
  checkTopic(given['topic'], '', check);
  const { result } = given;
  if (result !== undefined && (result === null || !('~standard' in Object(result)))) {
    check.problem(`"result" must be a Standard Schema (zod, valibot, arktype, ...), got ${describeValue(result)}`);
  }
}

export function checkCompensation(compensate: CompensationArgument, check: OptionChecker): void {
  if (typeof compensate === 'function' || isCompensationWord(compensate)) return;
  const place = 'compensate.';
  const forms = `a function, 'unnecessary', 'impossible', { run, redelivery, timeoutMs } or { topic, input }`;
  if (!check.object('compensate', compensate, forms)) return;
  if ('topic' in compensate) {
    check.unknownOptions(compensate, ['topic', 'input', 'message', 'redelivery', 'timeoutMs'], place);
    check.required(compensate, { input: 'a function that returns the payload' }, place);
    check.function('compensate.input', compensate.input);
    checkTopic(compensate.topic, place, check);
  } else {
    check.unknownOptions(compensate, ['run', 'redelivery', 'timeoutMs', 'heartbeatTimeoutMs', 'limit'], place);
    checkStepLimit('compensate.limit', compensate.limit, check);
    check.required(compensate, { run: 'a function' }, place);
  }
  checkPolicy(compensate, check);
}

function checkTopic(given: unknown, place: string, check: OptionChecker): void {
  if ((typeof given === 'string' && given !== '') || isTopic(given)) return;
  check.problem(`"${place}topic" must be a topic() or its name, got ${describeValue(given)}`);
}

function checkPolicy({ redelivery, timeoutMs, heartbeatTimeoutMs }: StepPolicy, check: OptionChecker): void {
  checkRedeliveryPolicy(redelivery, check);
  check.durationMs('timeoutMs', timeoutMs, { minMs: 1 });
  check.durationMs('heartbeatTimeoutMs', heartbeatTimeoutMs, { minMs: 1 });
}

function resolveStepPolicy({ redelivery, timeoutMs, heartbeatTimeoutMs }: StepPolicy): ResolvedStepPolicy {
  const hasOwnLimit = redelivery?.maxDeliveries !== undefined;
  return { policy: resolveRedeliveryPolicy(redelivery), hasOwnLimit, timeoutMs, heartbeatTimeoutMs };
}

export function resolveUndo(compensate: CompensationArgument | undefined, inherited: InheritedOptions = {}): UndoSpec {
  if (isCompensationWord(compensate)) return undoSpecOf(compensate);
  return { compensate: compensate && resolveCompensation(compensate, inherited) };
}

function resolveCompensation(
  compensate: Exclude<CompensationArgument, string>,
  { effects, limit }: InheritedOptions,
): ResolvedCompensation {
  if (typeof compensate === 'function') return { run: compensate, effects, limit, ...resolveStepPolicy({}) };
  if (!('topic' in compensate)) {
    return { run: compensate.run, effects, limit: compensate.limit ?? limit, ...resolveStepPolicy(compensate) };
  }
  const remote = (done: never): RemoteStepSpec =>
    createRemoteStepSpec(compensate, () => compensate.input(deepCopyData(done)));
  return { remote, ...resolveStepPolicy(compensate) };
}

function createRemoteStepSpec(
  { topic, message, ...rest }: RemoteStepArgument | RemoteCompensationArgument,
  input: () => unknown,
): RemoteStepSpec {
  const result = 'result' in rest ? rest.result : undefined;
  return {
    topic: typeof topic === 'string' ? topicNamed(topic) : topic,
    input,
    message: deepCopyData(message),
    result,
  };
}
