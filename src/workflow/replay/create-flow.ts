// Implements `Flow`: validates arguments and turns calls into commands.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { describeValue, toError } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import { isTopic, topic as topicNamed } from '../../core/message/topic.js';
import { checkTarget, childWork, resultWork, signalEvent, type ChildArguments } from './child-commands.js';
import { Command, describeCommand, type CommandWork, type EventWork } from './command.js';
import type { CancellationScope } from './cancellation-scope.js';
import { branchContext, type Scopes } from './scopes.js';
import type { SignalHandlers } from './signal-handlers.js';
import {
  referencedName,
  type ExternalWorkflow,
  type Flow,
  type ScopeOptions,
  type StepOptions,
} from '../define/definition.js';
import { toStoredValue, snapshot } from '../define/plain-value.js';
import { uuidOf, type SeededValues } from './seeded-values.js';
import { createStepWork, type StepArgument } from './step-command.js';
import { WorkflowError } from '../define/workflow-errors.js';
import { checkSchema } from '../define/workflow-plans.js';
import type { PromiseScope } from '../../ports/global-guard.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import type { PlannedWorkflow } from '../define/planned-workflow.js';
import type { ReusedResults } from './reused-results.js';
import type { UpdateHandler, Updates } from './updates.js';

/** The part of an execution that a `Flow` uses. */
interface FlowHost {
  readonly workflow: PlannedWorkflow;
  readonly record: WorkflowRecord;
  readonly commands: readonly Command[];
  readonly values: SeededValues;
  readonly queries: Map<string, () => unknown>;
  readonly run: number;
  readonly nowMs: number;
  readonly cancelled: AbortSignal;
  readonly promises: PromiseScope;
  readonly isTurn: boolean;
  readonly updates: Updates;
  readonly signalHandlers: SignalHandlers;
  readonly scopes: Scopes;
  readonly reused: ReusedResults | undefined;
  setAttributes(changes: Readonly<Record<string, string | undefined>>): void;
  issue(name: string, work: CommandWork): Command;
  patched(change: string): boolean;
  continueAsNew(input: unknown): Promise<never>;
  block(reason: string): void;
}

type Operation = Command | CancellationScope;

/** The operations behind each flow promise, so that a race can cancel its losers. */
const OPERATIONS = new WeakMap<object, readonly Operation[]>();

export function createFlow(execution: FlowHost): Flow {
  const { record, values } = execution;
  const next = (): number => {
    // Replay skips steps, so a value drawn inside a step would shift all later values.
    if (!execution.isTurn)
      execution.block(
        'flow.random() or flow.uuid() was called inside a step; call it in the workflow method and pass the value to the step',
      );
    return values.next(execution.commands.length);
  };
  const flow = {
    id: record.id,
    run: execution.run,
    get cancelled() {
      return execution.cancelled;
    },
    step: (name: string, work: StepArgument, options: StepOptions<never> = {}) =>
      issueCommand(execution, name, () => ({ command: 'step', step: createStepWork(name, work, options) })),
    sleep: (name: string, until: number | Date) =>
      issueCommand(execution, name, () => ({ command: 'sleep', until: validateDeadline(name, clampToZero(until)) })),
    signal: (name: string, options: { payload?: StandardSchemaV1; timeoutMs?: number | undefined } = {}) =>
      issueCommand(execution, name, () => signalWork(execution, name, options)),
    child: (workflow: unknown, input: unknown, options: ChildArguments = {}) =>
      issueCommand(execution, referencedName(workflow) ?? '', () => childWork(execution, workflow, input, options)),
    startChild: (workflow: unknown, input: unknown, options: ChildArguments = {}) =>
      startChild(execution, workflow, input, options),
    handle: (workflow: unknown, id: string) => createHandle(execution, workflow, id),
    scope: (name: string, run: () => unknown, options: ScopeOptions = {}) => createScope(execution, name, run, options),
    publish: (to: unknown, payload: unknown, options: unknown) => {
      const topic = typeof to === 'string' ? topicNamed(to) : to;
      const name = isTopic(topic) ? topic.name : '';
      return issueCommand(execution, name, () => {
        if (!isTopic(topic)) throw new TypeError(`publish() takes a topic or its name, got ${describeValue(to)}`);
        return {
          command: 'publish',
          publish: { topic, payload: snapshot(payload), options: snapshot(options) as never },
        };
      });
    },
    all: (promises: readonly unknown[]) => {
      if (!Array.isArray(promises))
        return blockWorkflow(execution, `flow.all() expects an array, got ${describeValue(promises)}`);
      blockIfWithdrawn(execution, 'all', promises);
      return linkOperations(promises, Promise.all(promises));
    },
    race: (entries: Readonly<Record<string, PromiseLike<unknown>>>) => createRace(execution, entries),
    now: () => execution.nowMs,
    random: () => next() / 2 ** 32,
    uuid: () => uuidOf(next),
    query: (name: string, answer: () => unknown) => registerQuery(execution, name, answer),
    onUpdate: (name: string, handle: UpdateHandler['handle'], options: Partial<UpdateHandler> = {}) =>
      runOrBlockWorkflow(execution, 'onUpdate', () => registerUpdate(execution, name, handle, options)),
    onSignal: (name: string, handler: (payload: unknown) => unknown) =>
      runOrBlockWorkflow(execution, 'onSignal', () => registerSignal(execution, name, handler)),
    handlersFinished: () => waitForHandlers(execution),
    condition: (name: string, condition: () => boolean, options = {}) =>
      waitForCondition(execution, name, condition, options),
    setAttributes: (changes: Readonly<Record<string, string | undefined>>) => setAttributes(execution, changes),
    patched: (change: string) => {
      if (isName(change)) return execution.patched(change);
      execution.block(`flow.patched() needs the name of the change, got ${describeValue(change)}`);
      return false;
    },
    failure: (message: string, options: { readonly cause?: unknown } = {}) =>
      new WorkflowError('WORKFLOW_FAILED', message, { workflow: { name: record.name, id: record.id }, ...options }),
    continueAsNew: (input: unknown) => continueAsNew(execution, input),
  };
  return flow as unknown as Flow;
}

function isName(name: unknown): name is string {
  return typeof name === 'string' && name !== '';
}

function blockWorkflow(execution: FlowHost, reason: string): Promise<never> {
  execution.block(reason);
  return new Promise(() => undefined);
}

function continueAsNew(execution: FlowHost, input: unknown): Promise<never> {
  try {
    return execution.continueAsNew(toStoredValue(input, 'the input of continueAsNew()'));
  } catch (error) {
    return blockWorkflow(execution, toError(error).message);
  }
}

function registerQuery(execution: FlowHost, name: string, answer: () => unknown): void {
  if (isName(name) && typeof answer === 'function') execution.queries.set(name, answer);
  else
    execution.block(
      `flow.query() expects a name and a function, got ${describeValue(name)} and ${describeValue(answer)}`,
    );
}

function runOrBlockWorkflow(execution: FlowHost, method: string, call: () => void): void {
  try {
    if (execution.isTurn) call();
    else execution.block(`flow.${method}() was called inside a step or a query; call it in the workflow method`);
  } catch (error) {
    execution.block(`invalid flow call: ${toError(error).message}`);
  }
}

function registerUpdate(
  execution: FlowHost,
  name: string,
  handle: UpdateHandler['handle'],
  options: Partial<UpdateHandler>,
): void {
  const check = new OptionChecker(`update ${JSON.stringify(name)}`);
  check.options(options, ['validate']);
  check.required({ handler: handle }, { handler: 'a function' });
  check.function('handler', handle);
  check.function('validate', options.validate);
  if (!Object.hasOwn(execution.workflow.options.updates ?? {}, name))
    check.problem('declare it in the "updates" option of the workflow');
  check.throwIfAny();
  execution.updates.handlers.set(name, { handle, validate: options.validate });
}

function registerSignal(execution: FlowHost, name: string, handler: (payload: unknown) => unknown): void {
  const check = new OptionChecker(`signal ${JSON.stringify(name)}`);
  check.required({ name, handler }, { name: 'a non-empty string', handler: 'a function' });
  check.nonEmptyString('name', name);
  check.function('handler', handler);
  checkDeclaredSignal(execution, name, check);
  check.throwIfAny();
  execution.signalHandlers.handlers.set(name, handler);
}

function waitForHandlers(execution: FlowHost): Promise<unknown> {
  const wait = issueCommand(execution, 'handlers finished', () => {
    if (branchContext(execution.promises)?.isHandler === true)
      throw new TypeError('handlersFinished() was called in a signal or update handler, which would wait for itself');
    const condition = (): boolean => execution.signalHandlers.isIdle && execution.updates.isIdle;
    return { command: 'signal', schema: undefined, timeoutMs: undefined, condition, drainsInbox: true };
  });
  return linkOperations(
    [wait],
    wait.then(() => undefined),
  );
}

function setAttributes(execution: FlowHost, changes: Readonly<Record<string, string | undefined>>): void {
  runOrBlockWorkflow(execution, 'setAttributes', () => execution.setAttributes(checkedAttributes(changes)));
}

function checkedAttributes<T>(changes: T): T {
  const isObject = typeof changes === 'object' && changes !== null && !Array.isArray(changes);
  if (isObject && Object.values(changes).every((value) => value === undefined || typeof value === 'string'))
    return changes;
  throw new TypeError('setAttributes() takes an object whose values are strings, or undefined to remove one');
}

function waitForCondition(
  execution: FlowHost,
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
  return linkOperations(
    [wait],
    wait.then((value) => value === true),
  );
}

/** Issues a command. Invalid arguments block the workflow, because no retry or compensation can fix them. */
function issueCommand(execution: FlowHost, name: string, createWork: () => CommandWork): Promise<unknown> {
  try {
    if (!isName(name)) throw new TypeError(`the name must be a non-empty string, got ${describeValue(name)}`);
    const command = execution.issue(name, createWork());
    OPERATIONS.set(command.promise, [command]);
    return command.promise;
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
  return snapshot(until);
}

function signalWork(
  execution: FlowHost,
  name: string,
  options: { readonly payload?: StandardSchemaV1; readonly timeoutMs?: number | undefined },
): CommandWork {
  const check = new OptionChecker(`signal ${JSON.stringify(name)}`);
  check.options(options, ['payload', 'timeoutMs']);
  checkSchema('payload', options.payload, check);
  const timeoutMs = clampToZero(options.timeoutMs);
  check.durationMs('timeoutMs', timeoutMs);
  checkDeclaredSignal(execution, name, check);
  check.throwIfAny();
  return { command: 'signal', schema: options.payload ?? execution.workflow.options.signals?.[name], timeoutMs };
}

function checkDeclaredSignal(execution: FlowHost, name: string, check: OptionChecker): void {
  const { signals } = execution.workflow.options;
  if (signals !== undefined && !Object.hasOwn(signals, name))
    check.problem(
      `the workflow definition does not declare this signal; declared signals: ${Object.keys(signals).join(', ') || 'none'}`,
    );
}

function createScope(execution: FlowHost, name: string, run: () => unknown, options: ScopeOptions): Promise<unknown> {
  let scope: CancellationScope | undefined;
  runOrBlockWorkflow(execution, 'scope', () => {
    const check = new OptionChecker(`scope ${JSON.stringify(name)}`);
    check.required({ name, run }, { name: 'a non-empty string', run: 'a function' });
    check.nonEmptyString('name', name);
    check.function('run', run);
    check.options(options, ['timeoutMs']);
    const timeoutMs = clampToZero(options.timeoutMs);
    check.durationMs('timeoutMs', timeoutMs);
    check.throwIfAny();
    scope = execution.scopes.start(name, run, timeoutMs);
  });
  const cancel = (): void =>
    runOrBlockWorkflow(execution, 'scope().cancel', () => scope && execution.scopes.cancel(scope));
  const promise = Object.assign(scope?.result.promise ?? new Promise(() => undefined), { cancel });
  if (scope !== undefined) OPERATIONS.set(promise, [scope]);
  return promise;
}

function startChild(execution: FlowHost, workflow: unknown, input: unknown, options: ChildArguments): Promise<unknown> {
  const started = issueCommand(execution, referencedName(workflow) ?? '', () =>
    childWork(execution, workflow, input, options, 'start'),
  );
  // The result is the child's id, so that a retry that reuses it addresses the same child.
  return linkOperations(
    [started],
    started.then((id) => createHandle(execution, workflow, id as string)),
  );
}

function createHandle(execution: FlowHost, workflow: unknown, id: string): ExternalWorkflow {
  const name = referencedName(workflow) ?? '';
  runOrBlockWorkflow(execution, 'handle', () => checkTarget(workflow, id));
  const send = (label: string, event: () => EventWork['event']): Promise<void> =>
    issueCommand(execution, label, () => ({
      command: 'publish',
      publish: { workflow: name, id, event: event() },
    })) as Promise<void>;
  return {
    id,
    result: () => issueCommand(execution, `result of ${name}`, () => resultWork(execution, name, id)),
    signal: (signal, payload) => send(`${name}: signal ${signal}`, () => signalEvent(signal, payload)),
    cancel: () => send(`${name}: cancel`, () => ({ kind: 'cancel' })),
  };
}

function operationsOf(promise: unknown): readonly Operation[] {
  return OPERATIONS.get(Object(promise) as object) ?? [];
}

/** Associates `promise` with the operations behind `promises`. */
function linkOperations<T extends Promise<unknown>>(promises: readonly unknown[], promise: T): T {
  OPERATIONS.set(promise, promises.flatMap(operationsOf));
  return promise;
}

/** Blocks the workflow if it reuses a withdrawn wait, which would otherwise hang silently. */
function blockIfWithdrawn(execution: FlowHost, call: 'all' | 'race', promises: readonly unknown[]): void {
  const withdrawn = promises
    .flatMap((each) =>
      operationsOf(each)
        .filter((command) => command instanceof Command)
        .filter(({ promise }) => promise === each),
    )
    .find(({ state }) => state === 'withdrawn');
  if (withdrawn === undefined) return;
  const what = describeCommand(withdrawn);
  execution.block(
    `flow.${call}() received ${what}, which lost an earlier race and was cancelled; call flow.sleep() or flow.signal() again`,
  );
}

function isThenable(value: unknown): boolean {
  return typeof (value as { readonly then?: unknown } | null | undefined)?.then === 'function';
}

function createRace(execution: FlowHost, entries: Readonly<Record<string, PromiseLike<unknown>>>): Promise<unknown> {
  const isObject = typeof entries === 'object' && (entries as unknown) !== null && !Array.isArray(entries);
  if (!isObject || !Object.values(entries).every(isThenable))
    return blockWorkflow(
      execution,
      `flow.race() expects an object of promises returned by flow, got ${describeValue(entries)}`,
    );
  const names = Object.keys(entries);
  if (names.length === 0) execution.block('flow.race() needs at least one entry');
  const waits = Object.values(entries);
  blockIfWithdrawn(execution, 'race', waits);
  const race = (): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const won = (settle: () => void): void => {
        for (const operation of waits.flatMap(operationsOf)) {
          if (!(operation instanceof Command)) execution.scopes.cancel(operation);
          else if (operation.state === 'open' && operation.isWait) operation.state = 'withdrawn';
        }
        settle();
      };
      for (const winner of names)
        entries[winner]?.then(
          (value) => won(() => resolve({ winner, value })),
          (error: unknown) => won(() => reject(toError(error))),
        );
    });
  return linkOperations(waits, execution.promises.race(waits, race));
}
