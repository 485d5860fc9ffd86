// Declares the topics whose messages start, signal or cancel a workflow, or answer its callbacks.
import { CANCELLATION_NAME, describeReservedSignalName } from '../../core/formats/engine-signals.js';
import { describeValue } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import type { Delivery } from '../../core/handler/delivery.js';
import type { PayloadOf } from '../../core/handler/handler-definition.js';
import type { InitialPosition } from '../../core/message/subscription-spec.js';
import { isTopic, topic, type Topic } from '../../core/message/topic.js';
import type { Outcome, Skip } from '../../core/outcome/outcome.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';

export { CANCELLATION_NAME };

/** The search attribute that holds the topic whose message started a workflow. */
export const TRIGGER_TOPIC_SEARCH_ATTRIBUTE = 'pulsework.topic';

interface TriggerOptions<P> {
  /** Returns the workflow id, or `skip()` to ignore the message. Any other result makes it a dead letter. */
  readonly id: (message: Delivery<P>) => string | Skip;
  /** @default `pulsework-workflow-<workflow name>` */
  readonly subscription?: string | undefined;
  /** Where a new subscription starts. @default as for handlers */
  readonly initialPosition?: InitialPosition | undefined;
}

export interface StartOnOptions<P, In> extends TriggerOptions<P> {
  /** @default the message's payload */
  readonly input?: ((message: Delivery<P>) => In) | undefined;
  /** Search attributes of the workflow. @default none */
  readonly attributes?: ((message: Delivery<P>) => Readonly<Record<string, string>>) | undefined;
}

type LateFunction<P> = (message: Delivery<P>, run: WorkflowRecord) => Outcome | Promise<Outcome>;

export interface SignalOnOptions<P> extends TriggerOptions<P> {
  /** The signal name. */
  readonly signal: string;
  /** @default the message's payload */
  readonly payload?: ((message: Delivery<P>) => unknown) | undefined;
  /** A workflow receives one signal for each event id. @default the identity of the message */
  readonly eventId?: ((message: Delivery<P>) => string) | undefined;
  /**
   * Handles a message whose run has ended, or completes or times out without reading the signal. Like any handler, it
   * can run more than once.
   * @default the message becomes a dead letter
   */
  readonly onLate?: LateFunction<P> | undefined;
}

export type CancelOnOptions<P> = TriggerOptions<P> & {
  /**
   * Handles a message whose run has ended without a cancellation, or passes its point of no return in spite of it. Like
   * any handler, it can run more than once.
   * @default the message becomes a dead letter
   */
  readonly onLate?: LateFunction<P> | undefined;
};

export interface ResolveOnOptions<P> {
  /** The name that the workflow gives to `flow.callback`. */
  readonly callback: string;
  /** Returns the `key` of the callback, or `skip()` to ignore the message. Any other result makes it a dead letter. */
  readonly key: (message: Delivery<P>) => string | Skip;
  /** @default `pulsework-callback-<workflow name>-<callback name>` */
  readonly subscription?: string | undefined;
  /** Where a new subscription starts. @default as for handlers */
  readonly initialPosition?: InitialPosition | undefined;
}

/** An item of a workflow's `triggers`. `In` is the input with which it starts the workflow. */
export type WorkflowTrigger<In = unknown> = { readonly topic: Topic<never> } & (
  | ({ readonly kind: 'start' } & StartOnOptions<unknown, In>)
  | ({ readonly kind: 'signal' } & SignalOnOptions<unknown>)
  | ({ readonly kind: 'cancel'; readonly signal: string; readonly payload?: undefined } & CancelOnOptions<unknown>)
  | ({ readonly kind: 'callback'; readonly id: (message: Delivery) => undefined } & ResolveOnOptions<unknown>)
);

/** The result of `resolveOn`. */
export type CallbackTrigger = Extract<WorkflowTrigger, { readonly kind: 'callback' }>;

/** A trigger whose messages name their workflow. */
export type TriggerById = Exclude<WorkflowTrigger, CallbackTrigger>;

const TRIGGER_KINDS: readonly unknown[] = ['start', 'signal', 'cancel', 'callback'] satisfies WorkflowTrigger['kind'][];

/** A topic without a schema is checked only at runtime. */
type DefaultTriggerInput<S> = unknown extends PayloadOf<S> ? never : PayloadOf<S>;

/**
 * Starts the workflow for each message on a topic. Has no effect if a workflow with that id exists, unless it has ended
 * and its `idReuse` option allows a new run. A new message is dead-lettered if that workflow has ended without
 * completing, or if the run of a message that is at least as new has been purged.
 * @example
 * const triggers = [startOn(orders, { id: ({ payload }) => payload.orderId })];
 */
export function startOn<S extends Topic<never> | string, In = DefaultTriggerInput<S>>(
  source: S,
  options: StartOnOptions<PayloadOf<S>, In>,
): WorkflowTrigger<NoInfer<In>> {
  checkTrigger('startOn', source, options, ['input', 'attributes']).throwIfAny();
  return { ...(options as StartOnOptions<unknown, In>), kind: 'start', topic: topicOf(source) };
}

/**
 * Sends the workflow a signal for each message on a topic.
 * @example
 * const triggers = [signalOn(payments, { signal: 'paid', id: ({ payload }) => payload.orderId })];
 */
export function signalOn<S extends Topic<never> | string>(
  source: S,
  options: SignalOnOptions<PayloadOf<S>>,
): WorkflowTrigger<never> {
  const check = checkTrigger('signalOn', source, options, ['payload', 'eventId', 'onLate'], ['signal']);
  check.required(options, { signal: 'the name of a signal' });
  check.nonEmptyString('signal', options.signal);
  checkSignalName(options.signal, check);
  check.throwIfAny();
  return { ...(options as SignalOnOptions<unknown>), kind: 'signal', topic: topicOf(source) };
}

/**
 * Cancels the workflow that each message on a topic names. The workflow's timers wait for the messages that were published
 * before them, and a message that precedes its start is kept.
 * @example
 * const triggers = [cancelOn(cancellations, { id: ({ payload }) => payload.orderId })];
 */
export function cancelOn<S extends Topic<never> | string>(
  source: S,
  options: CancelOnOptions<PayloadOf<S>>,
): WorkflowTrigger<never> {
  checkTrigger('cancelOn', source, options, ['onLate']).throwIfAny();
  return {
    ...(options as CancelOnOptions<unknown>),
    kind: 'cancel',
    topic: topicOf(source),
    signal: CANCELLATION_NAME,
  };
}

/**
 * Answers the workflow's callbacks that have a message's key with the payload of that message. A message that arrives
 * before its callback is kept for 7 days.
 * @example
 * const triggers = [resolveOn(payments, { callback: 'payment', key: ({ payload }) => payload.paymentId })];
 */
export function resolveOn<S extends Topic<never> | string>(
  source: S,
  options: ResolveOnOptions<PayloadOf<S>>,
): WorkflowTrigger<never> {
  const check = checkSource('resolveOn', source);
  check.options(options, ['callback', 'key', 'subscription', 'initialPosition']);
  check.required(options, { callback: 'the name of a callback', key: 'a function from the message to the key' });
  check.nonEmptyString('callback', options.callback);
  check.function('key', options.key);
  check.throwIfAny();
  // The message names no workflow. The text of `id` is part of the stored fingerprint of the trigger.
  return { ...(options as ResolveOnOptions<unknown>), kind: 'callback', topic: topicOf(source), id: () => undefined };
}

/** Checks the `triggers` option of a workflow against its declared `signals`. */
export function checkTriggers(triggers: unknown, signals: unknown, check: OptionChecker): void {
  if (triggers === undefined) return;
  if (!Array.isArray(triggers) || !triggers.every(isTrigger)) {
    return check.problem('"triggers" must be an array of results of startOn(), signalOn(), cancelOn() and resolveOn()');
  }
  for (const trigger of triggers) {
    const about = `the trigger on topic ${JSON.stringify(trigger.topic.name)}`;
    if (
      trigger.kind === 'signal' &&
      signals !== undefined &&
      !Object.hasOwn(Object(signals) as object, trigger.signal)
    ) {
      check.problem(`${about} sends the signal ${JSON.stringify(trigger.signal)}; declare it in "signals"`);
    }
    if (trigger.kind === 'signal') checkSignalName(trigger.signal, check);
    const first = triggers.find((other) => sharesSubscription(trigger, other)) ?? trigger;
    if (callbackOf(first) !== callbackOf(trigger)) {
      check.problem(`${about} shares a subscription with another trigger; give each callback its own "subscription"`);
    } else if (first.topic.schema !== trigger.topic.schema || first.initialPosition !== trigger.initialPosition) {
      check.problem(
        `${about} shares a subscription with another trigger; give both the same topic() and "initialPosition", or set "subscription"`,
      );
    }
  }
}

/** The names of the signals that triggers send to runs, with `CANCELLATION_NAME` for a cancellation. */
export function namesSentBy(triggers: readonly WorkflowTrigger[] = []): string[] {
  return triggers.flatMap((trigger) => (trigger.kind === 'signal' || trigger.kind === 'cancel' ? trigger.signal : []));
}

function checkSignalName(name: string, check: OptionChecker): void {
  const reserved = describeReservedSignalName(name);
  if (reserved !== undefined) check.problem(reserved);
}

export function sharesSubscription(a: WorkflowTrigger, b: WorkflowTrigger): boolean {
  if (a.topic.name !== b.topic.name || a.subscription !== b.subscription) return false;
  return a.subscription !== undefined || callbackOf(a) === callbackOf(b);
}

function callbackOf(trigger: WorkflowTrigger): string | undefined {
  return trigger.kind === 'callback' ? trigger.callback : undefined;
}

function isTrigger(value: unknown): value is WorkflowTrigger {
  const given = (value ?? {}) as Partial<WorkflowTrigger>;
  return TRIGGER_KINDS.includes(given.kind) && isTopic(given.topic);
}

function topicOf(source: Topic<never> | string): Topic<never> {
  return typeof source === 'string' ? topic(source) : source;
}

function checkSource(caller: string, source: unknown): OptionChecker {
  const check = new OptionChecker(caller);
  if (typeof source !== 'string' && !isTopic(source)) {
    check.problem(`the first argument must be a topic() or its name, got ${describeValue(source)}`);
  }
  return check;
}

function checkTrigger(
  caller: string,
  source: unknown,
  options: object,
  functions: readonly string[],
  others: readonly string[] = [],
): OptionChecker {
  const check = checkSource(caller, source);
  check.options(options, ['id', 'subscription', 'initialPosition', ...functions, ...others]);
  check.required(options, { id: 'a function from the message to the workflow id' });
  for (const name of ['id', ...functions]) check.function(name, Reflect.get(options, name));
  return check;
}
