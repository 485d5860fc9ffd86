// Implements `ExtendedFlow`: validates arguments and turns calls into commands.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { describeValue, toError } from '../../../core/base/errors.js';
import { OptionChecker } from '../../../core/base/options.js';
import { sharedGetter } from '../../../core/base/shared-getter.js';
import { toDelayMsOrDate, type Delay, type PointInTime } from '../../../core/base/temporal.js';
import { isTopic, topic as topicNamed } from '../../../core/message/topic.js';
import { createMessage } from '../../../core/message/message-copy.js';
import {
  type CallbackOptions,
  type CollectOptions,
  type ExtendedFlow,
  SCHEDULED_MS,
  workflowNameOf,
  type ExternalWorkflow,
  type ScopeOptions,
} from '../../define/definition.js';
import { HANDLER_WAIT_NAME, type AddedHandlerWait } from '../added-handler-wait.js';
import { openCallback } from './callbacks.js';
import { buildCollectCommand } from './collect.js';
import {
  checkWorkflowHandleArguments,
  buildChildCommand,
  awaitResultNameOf,
  cancelCommandNameOf,
  buildAwaitResultCommand,
  buildSignalEvent,
  type ChildStartOptions,
} from './child-commands.js';
import type { Command } from '../command.js';
import type { WorkflowCommandSpec, SendEventSpec } from '../command-specs.js';
import type { CancellationScope } from '../cancellation-scope.js';
import { currentAsyncContext } from './scopes.js';
import type { SignalHandlers } from './signal-handlers.js';
import type { StepOptions } from '../../define/step-options.js';
import { checkGracePeriod } from '../../define/grace-period.js';
import { toStoredValue, deepCopyData } from '../../define/plain-value.js';
import { checkMapArguments, type MapArguments, type Maps } from './map-steps.js';
import { HashedValues, type RandomValues } from '../../values/run-values.js';
import { createStepSpec, type StepArgument } from './step-command.js';
import type { StreamWrites } from './stream-writes.js';
import { WorkflowError } from '../../define/workflow-errors.js';
import { checkSchema } from '../../define/workflow-plans.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { RunnableWorkflow } from '../../define/runnable-workflow.js';
import type { EarlierRun } from '../retries/earlier-run.js';
import type { Patches } from './patches.js';
import type { UpdateHandler, Updates } from './updates.js';
import type { WorkflowLog } from './workflow-log.js';
import { linkToParts, race, type RaceHost } from './races.js';

/** The part of an execution that an `ExtendedFlow` uses. */
interface FlowExecution extends RaceHost {
  readonly workflow: RunnableWorkflow;
  readonly record: WorkflowRecord;
  readonly commands: readonly Command[];
  readonly patches: Patches;
  readonly queryHandlers: Map<string, () => unknown>;
  readonly runNumber: number;
  readonly hasLargeHistory: boolean;
  readonly nowMs: number;
  readonly cancellationSignal: AbortSignal;
  readonly isInWorkflowCode: boolean;
  readonly updates: Updates;
  readonly streams: StreamWrites;
  readonly maps: Maps;
  readonly log: WorkflowLog;
  readonly signalHandlers: SignalHandlers;
  readonly addedHandlerWait: AddedHandlerWait;
  readonly resultsFromEarlierRun: EarlierRun | undefined;
  setAttributes(changes: Readonly<Record<string, string | undefined>>): void;
  randomValues(): RandomValues;
  issue(name: string, work: WorkflowCommandSpec): Command;
  continueAsNew(input: unknown): Promise<never>;
  countCall(): void;
  block(reason: string): void;
  blockOnMisuse(reason: string): void;
}

const withCancelled = sharedGetter('cancelled');

export function createFlow(execution: FlowExecution): ExtendedFlow {
  const { record } = execution;
  const values = (): RandomValues => {
    execution.countCall();
    // Replay skips steps, so a value drawn inside a step would shift all later values.
    if (execution.isInWorkflowCode) return execution.randomValues();
    execution.blockOnMisuse(
      'flow.random() or flow.uuid() was called inside a step; call it in the workflow method and pass the value to the step',
    );
    return new HashedValues(record);
  };
  const flow = {
    id: record.id,
    run: execution.runNumber,
    step: (name: string, work: StepArgument, options?: StepOptions<never>) =>
      issueCommand(execution, name, () => ({ command: 'step', step: createStepSpec(name, work, options) })),
    sleep: (name: string, until: Delay | PointInTime) =>
      issueCommand(execution, name, () => ({
        command: 'sleep',
        until: validateDeadline(name, clampToZero(toDelayMsOrDate(until))),
      })),
    signal: (name: string, options: { payload?: StandardSchemaV1; timeoutMs?: number | undefined } = {}) =>
      issueCommand(execution, name, () => buildSignalWaitCommand(execution, name, options)),
    callback: (name: string, options?: CallbackOptions<never>) =>
      callOrBlock(execution, () => openCallback(execution, name, options)),
    collect: (name: string, options: CollectOptions = {}) =>
      issueCommand(execution, name, () => {
        const check = new OptionChecker(`collect ${JSON.stringify(name)}`);
        checkDeclaredSignal(execution, name, check);
        return buildCollectCommand(options, execution.workflow.options.signals?.[name], check);
      }),
    child: (workflow: unknown, input: unknown, options: ChildStartOptions = {}) =>
      issueCommand(execution, workflowNameOf(workflow) ?? '', () =>
        buildChildCommand(execution, workflow, input, options),
      ),
    startChild: (workflow: unknown, input: unknown, options: ChildStartOptions = {}) =>
      startChild(execution, workflow, input, options),
    handle: (workflow: unknown, id: string) => createExternalWorkflowHandle(execution, workflow, id),
    scope: (name: string, run: () => unknown, options: ScopeOptions = {}) => createScope(execution, name, run, options),
    publish: (to: unknown, payload: unknown, options: unknown) => {
      const topic = typeof to === 'string' ? topicNamed(to) : to;
      const name = isTopic(topic) ? topic.name : '';
      return issueCommand(execution, name, () => {
        if (!isTopic(topic)) throw new TypeError(`publish() takes a topic or its name, got ${describeValue(to)}`);
        return {
          command: 'publish',
          publish: createMessage(topic, deepCopyData(payload), options as never),
        };
      });
    },
    all: (promises: readonly unknown[]) => {
      if (!Array.isArray(promises)) {
        return blockWorkflow(execution, `flow.all() expects an array, got ${describeValue(promises)}`);
      }
      return linkToParts(execution, Array.from<unknown>(promises), Promise.all(promises));
    },
    map: (...args: MapArguments): Promise<unknown> => {
      let keys: readonly unknown[];
      try {
        keys = checkMapArguments(...args);
      } catch (error) {
        return blockWorkflow(execution, `invalid flow call: ${toError(error).message}`);
      }
      return execution.maps.run(
        (name, createStep) => issueCommand(execution, name, () => ({ command: 'step', step: createStep() })),
        keys,
        ...args,
      );
    },
    shouldContinue: () => counted(execution).patches.shouldContinue?.(execution.hasLargeHistory) ?? false,
    write: (stream: string, chunk: unknown) => writeChunk(execution, stream, chunk),
    race: (entries: Readonly<Record<string, PromiseLike<unknown>>>) => createRace(execution, entries),
    log: execution.log.createLogger(),
    now: () => counted(execution).nowMs,
    random: () => values().random(),
    uuid: () => values().uuid(),
    query: (name: string, answer: () => unknown) => registerQuery(execution, name, answer),
    onUpdate: (name: string, handle: UpdateHandler['handle'], options: Partial<UpdateHandler> = {}) =>
      runOrBlockOnMisuse(execution, 'onUpdate', () => registerUpdate(execution, name, handle, options)),
    onSignal: (name: string, handler: (payload: unknown) => unknown) =>
      runOrBlockOnMisuse(execution, 'onSignal', () => registerSignal(execution, name, handler)),
    handlersFinished: () =>
      execution.addedHandlerWait.awaitPlace()?.then(() => waitForSignalAndUpdateHandlers(execution)) ??
      waitForSignalAndUpdateHandlers(execution),
    condition: (name: string, condition: () => boolean, options = {}) =>
      waitForCondition(execution, name, condition, options),
    setAttributes: (changes: Readonly<Record<string, string | undefined>>) => setAttributes(execution, changes),
    patched: (change: string) => {
      if (isNonEmptyString(change)) return counted(execution).patches.isPatched(change);
      execution.block(`flow.patched() needs the name of the change, got ${describeValue(change)}`);
      return false;
    },
    failure: (message: string, options: { readonly cause?: unknown } = {}) =>
      new WorkflowError('WORKFLOW_FAILED', message, { workflow: { name: record.name, id: record.id }, ...options }),
    continueAsNew: (input: unknown) => continueAsNew(execution, input),
    // V8 adds the properties after a computed name one by one.
    [SCHEDULED_MS]: record.scheduledMs,
  };
  return withCancelled(flow, () => counted(execution).cancellationSignal) as unknown as ExtendedFlow;
}

function counted(execution: FlowExecution): FlowExecution {
  execution.countCall();
  return execution;
}

function isNonEmptyString(name: unknown): name is string {
  return typeof name === 'string' && name !== '';
}

function blockWorkflow(execution: FlowExecution, reason: string): Promise<never> {
  execution.block(reason);
  return new Promise(() => undefined);
}

function continueAsNew(execution: FlowExecution, input: unknown): Promise<never> {
  try {
    return execution.continueAsNew(toStoredValue(input, 'the input of continueAsNew()'));
  } catch (error) {
    return blockWorkflow(execution, toError(error).message);
  }
}

function registerQuery(execution: FlowExecution, name: string, answer: () => unknown): void {
  if (isNonEmptyString(name) && typeof answer === 'function') counted(execution).queryHandlers.set(name, answer);
  else {
    execution.block(
      `flow.query() expects a name and a function, got ${describeValue(name)} and ${describeValue(answer)}`,
    );
  }
}

function runOrBlockOnMisuse(execution: FlowExecution, method: string, call: () => void): void {
  execution.countCall();
  try {
    if (execution.isInWorkflowCode) call();
    else {
      execution.blockOnMisuse(`flow.${method}() was called inside a step or a query; call it in the workflow method`);
    }
  } catch (error) {
    execution.block(`invalid flow call: ${toError(error).message}`);
  }
}

function writeChunk(execution: FlowExecution, stream: string, chunk: unknown): void {
  if (execution.isInWorkflowCode) runOrBlockOnMisuse(execution, 'write', () => execution.streams.write(stream, chunk));
  else execution.blockOnMisuse('flow.write() was called inside a step or a query; in a step, call step.write()');
}

function registerUpdate(
  execution: FlowExecution,
  name: string,
  handle: UpdateHandler['handle'],
  options: Partial<UpdateHandler>,
): void {
  const check = new OptionChecker(`update ${JSON.stringify(name)}`);
  check.options(options, ['validate']);
  check.required({ handler: handle }, { handler: 'a function' });
  check.function('handler', handle);
  check.function('validate', options.validate);
  if (!Object.hasOwn(execution.workflow.options.updates ?? {}, name)) {
    check.problem('declare it in the "updates" option of the workflow');
  }
  check.throwIfAny();
  execution.updates.handlers.set(name, { handle, validate: options.validate });
}

function registerSignal(execution: FlowExecution, name: string, handler: (payload: unknown) => unknown): void {
  const check = new OptionChecker(`signal ${JSON.stringify(name)}`);
  check.required({ name, handler }, { name: 'a non-empty string', handler: 'a function' });
  check.nonEmptyString('name', name);
  check.function('handler', handler);
  checkDeclaredSignal(execution, name, check);
  check.throwIfAny();
  execution.signalHandlers.handlers.set(name, handler);
}

function waitForSignalAndUpdateHandlers(execution: FlowExecution): Promise<unknown> {
  const wait = issueCommand(execution, HANDLER_WAIT_NAME, () => {
    if (currentAsyncContext(execution.promises)?.isInSignalOrUpdateHandler === true) {
      throw new TypeError('handlersFinished() was called in a signal or update handler, which would wait for itself');
    }
    const condition = (): boolean => execution.signalHandlers.isIdle && execution.updates.isIdle;
    return { command: 'signal', schema: undefined, timeoutMs: undefined, condition, drainsInbox: true };
  });
  return linkToParts(
    execution,
    [wait],
    wait.then(() => undefined),
  );
}

function setAttributes(execution: FlowExecution, changes: Readonly<Record<string, string | undefined>>): void {
  runOrBlockOnMisuse(execution, 'setAttributes', () => execution.setAttributes(validateSearchAttributes(changes)));
}

function validateSearchAttributes<T>(changes: T): T {
  const isObject = typeof changes === 'object' && changes !== null && !(Symbol.iterator in changes);
  if (isObject && Object.values(changes).every((value) => value === undefined || typeof value === 'string')) {
    return changes;
  }
  throw new TypeError('setAttributes() takes an object whose values are strings, or undefined to remove one');
}

function waitForCondition(
  execution: FlowExecution,
  name: string,
  condition: () => boolean,
  options: { readonly timeoutMs?: number },
): Promise<boolean> {
  const wait = issueCommand(execution, name, () => {
    const check = new OptionChecker(`condition ${JSON.stringify(name)}`);
    check.options(options, ['timeoutMs']);
    check.required({ condition }, { condition: 'a function' });
    check.function('condition', condition);
    const timeoutMs = clampToZero(options.timeoutMs);
    check.durationMs('timeoutMs', timeoutMs);
    check.throwIfAny();
    return { command: 'signal', schema: undefined, timeoutMs, condition };
  });
  const isMet = wait.then((value) => value === true);
  return linkToParts(execution, [wait], isMet);
}

function issueCommand(execution: FlowExecution, name: string, createWork: () => WorkflowCommandSpec): Promise<unknown> {
  return callOrBlock(execution, () => {
    if (!isNonEmptyString(name)) throw new TypeError(`the name must be a non-empty string, got ${describeValue(name)}`);
    const command = execution.issue(name, createWork());
    return command.isWait ? linkToParts(execution, [command], command.promise) : command.promise;
  });
}

/** Invalid arguments block the workflow, because no retry or compensation can fix them. */
function callOrBlock(execution: FlowExecution, call: () => Promise<unknown>): Promise<unknown> {
  execution.countCall();
  try {
    return call();
  } catch (error) {
    return blockWorkflow(execution, `invalid flow call: ${toError(error).message}`);
  }
}

/** `deadline - flow.now()` is negative once the deadline has passed. Such a wait is due at once. */
function clampToZero<T>(duration: T): T | 0 {
  return typeof duration === 'number' && duration < 0 ? 0 : duration;
}

function validateDeadline(name: string, until: number | Date): number | Date {
  const check = new OptionChecker(`sleep ${JSON.stringify(name)}`);
  const isDate = until instanceof Date;
  if (isDate && Number.isNaN(until.getTime())) check.problem('"until" is an invalid Date');
  check.required({ until }, { until: 'a duration in milliseconds or a Date' });
  if (!isDate) check.durationMs('until', until);
  check.throwIfAny();
  return deepCopyData(until);
}

function buildSignalWaitCommand(
  execution: FlowExecution,
  name: string,
  options: { readonly payload?: StandardSchemaV1; readonly timeoutMs?: number | undefined },
): WorkflowCommandSpec {
  const check = new OptionChecker(`signal ${JSON.stringify(name)}`);
  check.options(options, ['payload', 'timeoutMs']);
  checkSchema('payload', options.payload, check);
  const timeoutMs = clampToZero(options.timeoutMs);
  check.durationMs('timeoutMs', timeoutMs);
  checkDeclaredSignal(execution, name, check);
  check.throwIfAny();
  return { command: 'signal', schema: options.payload ?? execution.workflow.options.signals?.[name], timeoutMs };
}

function checkDeclaredSignal(execution: FlowExecution, name: string, check: OptionChecker): void {
  const { signals } = execution.workflow.options;
  if (signals !== undefined && !Object.hasOwn(signals, name)) {
    check.problem(
      `the workflow definition does not declare this signal; declared signals: ${Object.keys(signals).join(', ') || 'none'}`,
    );
  }
}

function createScope(
  execution: FlowExecution,
  name: string,
  run: () => unknown,
  options: ScopeOptions,
): Promise<unknown> {
  let scope: CancellationScope | undefined;
  runOrBlockOnMisuse(execution, 'scope', () => {
    const check = new OptionChecker(`scope ${JSON.stringify(name)}`);
    check.required({ name, run }, { name: 'a non-empty string', run: 'a function' });
    check.nonEmptyString('name', name);
    check.function('run', run);
    check.options(options, ['timeoutMs', 'graceMs', 'onCancel']);
    check.oneOf('onCancel', options.onCancel, ['stop', 'finish']);
    const timeoutMs = clampToZero(options.timeoutMs);
    check.durationMs('timeoutMs', timeoutMs);
    checkGracePeriod(options, check);
    check.throwIfAny();
    scope = execution.scopes.start(name, run, { timeoutMs, graceMs: options.graceMs, onCancel: options.onCancel });
  });
  const cancel = (): void =>
    runOrBlockOnMisuse(execution, 'scope().cancel', () => scope && execution.scopes.cancel(scope));
  const promise = Object.assign(scope?.result.promise ?? new Promise(() => undefined), { cancel });
  return scope === undefined ? promise : linkToParts(execution, [scope], promise);
}

function startChild(
  execution: FlowExecution,
  workflow: unknown,
  input: unknown,
  options: ChildStartOptions,
): Promise<unknown> {
  const started = issueCommand(execution, workflowNameOf(workflow) ?? '', () =>
    buildChildCommand(execution, workflow, input, options, 'start'),
  );
  // The result names the child, so that a retry that reuses it addresses the same one. With id reuse, it names its run.
  const toHandle = (child: string | { readonly id: string; readonly startId: string }): ExternalWorkflow =>
    typeof child === 'string'
      ? createExternalWorkflowHandle(execution, workflow, child)
      : createExternalWorkflowHandle(execution, workflow, child.id, child.startId);
  return linkToParts(execution, [started], (started as Promise<never>).then(toHandle));
}

function createExternalWorkflowHandle(
  execution: FlowExecution,
  workflow: unknown,
  id: string,
  startId?: string,
): ExternalWorkflow {
  const name = workflowNameOf(workflow) ?? '';
  runOrBlockOnMisuse(execution, 'handle', () => checkWorkflowHandleArguments(workflow, id));
  const send = (label: string, event: () => SendEventSpec['event']): Promise<void> =>
    issueCommand(execution, label, () => ({
      command: 'publish',
      publish: { workflow: name, id, event: { ...event(), startId } },
    })) as Promise<void>;
  return {
    id,
    result: () =>
      issueCommand(execution, awaitResultNameOf(name), () => buildAwaitResultCommand(execution, workflow, id, startId)),
    signal: (signal, payload) => send(`${name}: signal ${signal}`, () => buildSignalEvent(signal, payload)),
    cancel: () => send(cancelCommandNameOf(name), () => ({ kind: 'cancel' })),
  };
}

function isThenable(value: unknown): boolean {
  return typeof (value as { readonly then?: unknown } | null | undefined)?.then === 'function';
}

function createRace(
  execution: FlowExecution,
  entries: Readonly<Record<string, PromiseLike<unknown>>>,
): Promise<unknown> {
  const isObject = typeof entries === 'object' && (entries as unknown) !== null && !Array.isArray(entries);
  if (!isObject || !Object.values(entries).every(isThenable)) {
    return blockWorkflow(
      execution,
      `flow.race() expects an object of promises returned by flow, got ${describeValue(entries)}`,
    );
  }
  if (Object.keys(entries).length === 0) execution.block('flow.race() needs at least one entry');
  return race(execution, entries);
}
