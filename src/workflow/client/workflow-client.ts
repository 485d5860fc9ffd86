// The public workflow client. Changes are sent as events; reads go directly to the store.
import { describeValue } from '../../core/base/errors.js';
import {
  assertValidOptions,
  checkOptions,
  checkOptionsArgument,
  option,
  type OptionTable,
} from '../../core/base/option-table.js';
import { OptionChecker } from '../../core/base/options.js';
import { START_OPTIONS_EVENT_FORMAT, ignoreUnreadableData } from '../../core/records/workflow-codec.js';
import { WORKFLOW_STATUSES, hasEnded } from '../../core/records/workflow-journal.js';
import {
  WORKFLOW_STORE_METHODS,
  type WorkflowFilter,
  type WorkflowKey,
  type WorkflowRecord,
  type WorkflowStore,
} from '../../ports/workflow-store.js';
import { internalsOf, type Runtime } from '../../runtime/runtime.js';
import type {
  OrUnknown,
  QueryName,
  NamedQueryTypes,
  QueryOptions,
  SignalInput,
  SignalName,
  UpdateInput,
  UpdateName,
  UpdateResult,
} from '../define/contract-types.js';
import {
  workflowNameOf,
  type WorkflowInput,
  type WorkflowReference,
  type WorkflowResult,
} from '../define/definition.js';
import { allowsReuse } from '../define/id-reuse-policy.js';
import { copyArgument } from '../define/plain-value.js';
import { toValidatedStoredValue } from '../define/runnable-workflow.js';
import {
  invalidValueError,
  describeKey,
  notRegisteredError,
  unsupportedByStoreError,
  wrongStateError,
} from '../define/workflow-errors.js';
import { readContracts } from '../define/workflow-plans.js';
import { isStringMap, signalOfStartEvent, type StartEvent } from '../events/event-message.js';
import { startIdOf, type RunAddress } from '../events/run-identity.js';
import { takesSignal } from '../intake/event-validation.js';
import { anyVersionPermitsIdReuse, idReuseOf } from '../intake/id-reuse.js';
import { beginRunForUnreadSignals } from '../intake/next-run.js';
import { storedEventId } from '../records/event-ids.js';
import { isInternalRecord } from '../records/record-kinds.js';
import { startRequestId } from '../records/waiting-starts.js';
import { findRepeatedWork } from '../rerun/repeated-work.js';
import { Schedules } from '../schedules/schedules.js';
import { withoutInputAcceptance } from '../values/accepted-values.js';
import { generateUuid } from '../values/seeded-values.js';
import { StandaloneClientHost, connectClientHost, type ClientHost } from './client-host.js';
import { EventSender, type SendResult } from './event-sender.js';
import { followProgress } from './follow.js';
import { resumeType, sendOperatorCommand } from './operator-controls.js';
import { purgeWorkflows } from './purge.js';
import { createQueryCall, type QueryCall } from './query-call.js';
import { runQueryOnWorker } from './remote-query.js';
import { forkWorkflow, readWorkflow, retryWorkflow, type ForkOptions, type RetryWorkflowOptions } from './rerun.js';
import { resolveCallback, type ResolveOptions, type ResolveOutcome } from './resolve.js';
import { RunTracker } from './run-handle.js';
import { readStream } from './stream-reader.js';
import { workflowTimeline } from './timeline.js';
import { executeUpdate, type RunSender, type UpdateCall, type UpdateOptions } from './update.js';
import type {
  ResultOptions,
  SignalSendOptions,
  ClientHandle,
  ExtendedHandle,
  WorkflowHandle,
  WorkflowHistory,
} from './workflow-handle.js';
import { awaitWorkflowResult } from './workflow-result.js';

export interface StartOptions<In = unknown> {
  /** A business id, such as an order id. Only one workflow can exist for each name and id. */
  readonly id: string;
  readonly input: In;
  /** Search attributes for `list`. @default none */
  readonly attributes?: Readonly<Record<string, string>> | undefined;
  /** Identifies this call. A repeat never begins another run, even if `idReuse` allows one. @default a random id */
  readonly eventId?: string | undefined;
  /** Delays the workflow's code until this time. The workflow exists at once, and keeps its signals. @default now */
  readonly startAt?: Date | undefined;
  /** Replaces the `timeoutMs` of the definition for this workflow. It counts from `startAt`. @default that of the definition */
  readonly timeoutMs?: number | undefined;
  /**
   * What happens to an unfinished workflow with this id. `replace` cancels it, and begins a new run after its cleanup.
   * That needs the `idReuse` option.
   * @default 'keep'
   */
  readonly ifRunning?: 'keep' | 'replace' | undefined;
}

export interface SignalWithStartOptions<In = unknown, Name = string, Payload = unknown> extends StartOptions<In> {
  /** The name of the signal. */
  readonly signal: Name;
  readonly payload?: Payload;
}

export interface WorkflowClientOptions {
  /** A running runtime, which needs no handlers. The client uses it to wake workers, and closes with it. */
  readonly runtime: Runtime;
  /** The store of the workers. */
  readonly store: WorkflowStore;
  /** Results of `workflowContract`. Definitions and classes are accepted too; their code is never run. */
  readonly contracts: readonly Exclude<WorkflowReference, string>[];
}

export type RunQuery = (call: QueryCall) => Promise<unknown>;

export type ListOptions = Partial<WorkflowFilter>;

/** How long a call waits for a worker to apply a termination. */
const TERMINATION_TIMEOUT_MS = 10_000;

/** Default page size of `list`. */
const DEFAULT_LIST_LIMIT = 100;

export class RuntimeClientRegistration {
  constructor(
    readonly client: WorkflowClient,
    readonly host: ClientHost,
  ) {}
}

/** The workflow workers and clients that have started on a runtime so far. */
export function registeredClientsOf(runtime: Runtime): readonly RuntimeClientRegistration[] {
  return [...internalsOf(runtime).registeredServices].filter((service) => service instanceof RuntimeClientRegistration);
}

const CLIENT_OPTIONS = {
  runtime: option.checkedSeparately(),
  store: option.methods(['open', 'close', ...WORKFLOW_STORE_METHODS], 'e.g. postgresWorkflowStore()', {
    required: 'the store of the workers',
  }),
  contracts: option.checkedSeparately(),
} satisfies OptionTable<WorkflowClientOptions>;

const START_OPTIONS = {
  id: option.checkedSeparately(),
  input: option.checkedSeparately(),
  attributes: option.checkedSeparately(),
  eventId: option.checkedSeparately(),
  startAt: option.satisfying('a valid Date', (time) => time instanceof Date && !Number.isNaN(time.getTime())),
  timeoutMs: option.durationMs({ minMs: 1 }),
  ifRunning: option.oneOf(['keep', 'replace']),
} satisfies OptionTable<StartOptions>;

const SIGNAL_WITH_START_OPTIONS = {
  ...START_OPTIONS,
  signal: option.checkedSeparately(),
  payload: option.checkedSeparately(),
} satisfies OptionTable<SignalWithStartOptions>;

const SIGNAL_OPTIONS = {
  eventId: option.nonEmptyString(),
} satisfies OptionTable<SignalSendOptions>;

const LIST_OPTIONS = {
  name: option.checkedSeparately(),
  status: option.checkedSeparately(),
  attributes: option.checkedSeparately(),
  createdFromMs: option.checkedSeparately(),
  createdBeforeMs: option.checkedSeparately(),
  after: option.checkedSeparately(),
  order: option.checkedSeparately(),
  limit: option.checkedSeparately(),
} satisfies OptionTable<ListOptions>;

/** Controls and inspects workflows without running them. Create an instance with `WorkflowClient.connect`. */
export class WorkflowClient {
  /**
   * Opens the store. The client subscribes to no topic, takes no lease and runs no step.
   * @throws the same errors as `Workflows.start`
   * @example
   * const client = await WorkflowClient.connect({ runtime, store, contracts: [checkout] });
   */
  static async connect(options: WorkflowClientOptions): Promise<WorkflowClient> {
    const check = new OptionChecker('workflow client');
    checkOptionsArgument(CLIENT_OPTIONS, options, check);
    const { runtime, store, contracts } = options;
    if ((internalsOf(runtime) as unknown) === undefined)
      check.problem('"runtime" must be created by Runtime.start() from the same copy of pulsework');

    const declared = readContracts(contracts, check);
    check.throwIfAny();
    const host = await connectClientHost(runtime, store, declared);
    return new WorkflowClient(runtime, host, (call) => runQueryOnWorker(host, call));
  }

  /** Starts workflows at set times. */
  readonly schedules: Schedules;
  readonly #sender: EventSender;
  readonly #host: ClientHost;
  readonly #runQuery: RunQuery;

  protected constructor(runtime: Runtime, host: ClientHost, query: RunQuery) {
    this.#sender = new EventSender(runtime, host);
    this.#host = host;
    this.#runQuery = query;
    internalsOf(runtime).registeredServices.add(new RuntimeClientRegistration(this, host));
    this.schedules = new Schedules({
      records: host.records.quiet,
      logger: host.logger,
      now: () => host.clock.now(),
      newId: () => host.newSeed(),
      newest: (workflow, id) => host.versions(this.handle(workflow, id).name)[0],
      // A client wakes workers through a workflow's event topic, and a schedule has none.
      wake: (key) => (host instanceof StandaloneClientHost ? undefined : host.wake(key, false)),
    });
  }

  /**
   * Starts a workflow on any available worker. Resolves once the workflow is stored or, while the store is down,
   * once the broker confirms the start. Has no effect if a workflow with this name and id exists, unless it has
   * ended and its `idReuse` option allows a new run, or `ifRunning` replaces it.
   * With `idReuse`, the handle belongs to the run that took this start.
   * @throws WorkflowError WORKFLOW_VALUE_INVALID, or WORKFLOW_NOT_FOUND if the name is not registered
   * @throws the same errors as `publish`
   * @example
   * const handle = await workflows.start(checkout, { id: 'order-1', input: { orderId: 'order-1' } });
   * const receipt = await handle.result();
   */
  async start<W extends WorkflowReference>(
    workflow: W,
    options: StartOptions<WorkflowInput<W>>,
  ): Promise<ClientHandle<W>> {
    const key = this.#resolveKeyForStart(workflow, options);
    const event = await this.#buildStartEvent(key, options);
    const sent = await this.#sender.send(key, event);
    if (sent.ignoreReason !== undefined && event.hasHandle === true)
      await this.#beginRunAfterTermination(key).catch(() => undefined);
    if (sent.ignoreReason !== undefined) await this.#warnIfWorkflowFailed(key, 'start');
    return this.#handleOfStart<W>(key, event, sent);
  }

  /**
   * Sends a signal, and starts the workflow unless it exists. A new workflow has the signal before its code runs.
   * @throws the errors of `start` and `signal`; WorkflowError ILLEGAL_STATE if the workflow has ended
   * @example
   * await workflows.signalWithStart(cart, { id: 'user-1', input: {}, signal: 'added', payload: item });
   */
  async signalWithStart<W extends WorkflowReference, N extends string, Given = unknown>(
    workflow: W,
    options: SignalWithStartOptions<WorkflowInput<W>, SignalName<W, N>, OrUnknown<SignalInput<W, N>, Given>>,
  ): Promise<ClientHandle<W>> {
    const key = this.#resolveKeyForStart(workflow, options, SIGNAL_WITH_START_OPTIONS);
    const [start, signal] = await Promise.all([
      this.#buildStartEvent(key, options),
      this.#createSignal(key, options.signal, options.payload, { eventId: options.eventId }),
    ]);
    const event = { ...start, signal };
    const sent = await this.#sender.send(key, event);
    if (sent.ignoreReason === 'ended')
      throw wrongStateError(key, 'has ended, so the signal was not delivered; delete the workflow or use another id');
    return this.#handleOfStart<W>(key, event, sent);
  }

  /** Returns a handle to whichever workflow has the id, regardless of where or when it was started. */
  handle<W extends WorkflowReference>(workflow: W, id: string): ClientHandle<W> {
    return this.#createHandle<W>(validateWorkflowKey(this.#host, workflow, id), this.#sender);
  }

  /** Returns a handle that does not reach a later workflow with the same id. @internal */
  handleOfRecord(record: WorkflowRecord): ExtendedHandle {
    return this.#handleOfRun({ name: record.name, id: record.id }, { startId: startIdOf(record) });
  }

  #handleOfStart<W>(key: WorkflowKey, event: StartEvent, { startId, publishedCallId }: SendResult): ExtendedHandle<W> {
    if (event.hasHandle !== true) return this.#createHandle(key, this.#sender);
    const signal = event.options?.ifRunning === 'replace' ? undefined : signalOfStartEvent(event);
    const requestId = signal === undefined ? startRequestId(event.eventId ?? '') : storedEventId(signal);
    return this.#handleOfRun(key, { startId, requestId, requestMs: this.#host.clock.now() }, publishedCallId);
  }

  #handleOfRun<W>(key: WorkflowKey, address: RunAddress, pendingCallId?: string): ExtendedHandle<W> {
    const run = new RunTracker(this.#host, this.#sender, key, address, pendingCallId);
    const handle = run.restrict(this.#createHandle<W>(key, run));
    return { ...handle, events: (options = {}) => run.follow(validateEventsOptions(options).signal) };
  }

  #createHandle<W>(key: WorkflowKey, sender: RunSender): ExtendedHandle<W> {
    const { id } = key;
    const signal: WorkflowHandle['signal'] = (name, payload, options) =>
      this.#sendSignal(sender, key, name, payload, options);
    const query: WorkflowHandle['query'] = (...args) => this.query(key.name, id, ...args);
    return {
      ...key,
      result: (options: ResultOptions = {}) =>
        awaitWorkflowResult(this.#host, key, options) as Promise<WorkflowResult<W>>,
      signal,
      query,
      update: (name, input, options = {}) => this.runUpdate(sender, { key, name, input, options }) as never,
      retry: (options) => this.retry(key.name, id, options),
      fork: (options) => this.fork(key.name, id, options) as never,
      delete: () => this.delete(key.name, id),
      cancel: () => this.#sendControlEvent(sender, key, 'cancel'),
      terminate: () => this.#sendControlEvent(sender, key, 'terminate'),
      resume: () => this.#sendControlEvent(sender, key, 'resume'),
      describe: () => this.describe(key.name, id),
      history: () => this.history(key.name, id),
      timeline: async () => workflowTimeline(await this.history(key.name, id)),
      stream: (name, options) => readStream(this.#host, key, name, options),
      events: (options = {}) => followProgress(this.#host, key, validateEventsOptions(options).signal),
    };
  }

  /**
   * Sends a signal to `flow.signal`. Resolves once it is durable, like `start`. A signal that arrives before the workflow
   * starts is kept for 24 hours. A signal that arrives after it ends is dropped.
   * @throws WorkflowError WORKFLOW_VALUE_INVALID if the version of the run rejects the signal name or payload
   * @example
   * await workflows.signal(checkout, 'order-1', 'packed', { by: 'dock-3' });
   */
  async signal<W extends WorkflowReference, N extends string, Given = unknown>(
    workflow: W,
    id: string,
    name: SignalName<W, N>,
    payload?: OrUnknown<SignalInput<W, N>, Given>,
    options: SignalSendOptions = {},
  ): Promise<void> {
    return this.#sendSignal(this.#sender, validateWorkflowKey(this.#host, workflow, id), name, payload, options);
  }

  async #sendSignal(
    sender: RunSender,
    key: WorkflowKey,
    name: string,
    payload: unknown,
    options: SignalSendOptions = {},
  ): Promise<void> {
    await sender.send(key, {
      v: 1,
      id: key.id,
      kind: 'signal',
      ...(await this.#createSignal(key, name, payload, options)),
    });
  }

  /**
   * Calls the handler registered with `flow.query`. A worker replays the recorded history and runs no steps. `Workflows`
   * does that itself, and a `WorkflowClient` asks a worker.
   * @throws WorkflowError WORKFLOW_NOT_FOUND, WORKFLOW_DIVERGED, WORKFLOW_VALUE_INVALID
   * @throws PulseworkError CALL_TIMED_OUT if no worker answers a client, or the handler does not return
   */
  query<W extends WorkflowReference, N extends string>(
    workflow: W,
    id: string,
    name: QueryName<W, N>,
    ...args: NamedQueryTypes<W, N>['args']
  ): Promise<NamedQueryTypes<W, N>['result']>;
  async query(
    workflow: WorkflowReference,
    id: string,
    name: string,
    input?: unknown,
    options?: QueryOptions,
  ): Promise<unknown> {
    return this.#runQuery(createQueryCall(validateWorkflowKey(this.#host, workflow, id), name, input, options));
  }

  /**
   * Sends a request to the handler registered with `flow.onUpdate`, and returns its result.
   * @throws WorkflowError WORKFLOW_VALUE_INVALID if the schema or the validator rejects it; WORKFLOW_STEP_FAILED if the
   * handler fails; ILLEGAL_STATE if the workflow ends first; WORKFLOW_NOT_FOUND
   * @throws PulseworkError CALL_TIMED_OUT, ALREADY_CLOSED: the update may still run
   */
  async update<W extends WorkflowReference, N extends UpdateName<W>>(
    workflow: W,
    id: string,
    name: N,
    input: UpdateInput<W, N>,
    options: UpdateOptions = {},
  ): Promise<UpdateResult<W, N>> {
    const key = validateWorkflowKey(this.#host, workflow, id);
    return (await this.runUpdate(this.#sender, { key, name, input, options })) as UpdateResult<W, N>;
  }

  /**
   * Answers the `flow.callback` that issued the token, and waits until a worker has recorded the outcome.
   * @throws WorkflowError WORKFLOW_VALUE_INVALID if the callback's schema rejects the value; the callback stays open
   * @throws PulseworkError CALL_TIMED_OUT, ALREADY_CLOSED: the answer may still be accepted
   * @example
   * if ((await workflows.resolve(token, { approved: true })) === 'gone') console.log('the request has expired');
   */
  resolve(token: string, value?: unknown, options: ResolveOptions = {}): Promise<ResolveOutcome> {
    return resolveCallback(this.#host, this.#sender, token, value, options);
  }

  /** Every update passes through here, so that `testRuntime` can run its clock meanwhile. @internal */
  runUpdate(sender: RunSender, call: UpdateCall): Promise<unknown> {
    return executeUpdate(this.#host, sender, copyArgument(call));
  }

  /**
   * Runs a failed, cancelled or terminated workflow again under its id. Failed and compensated steps run again, with
   * new idempotency keys. So does the work that followed from the failure; see `previewRetry`.
   * @throws WorkflowError WORKFLOW_NOT_FOUND, or ILLEGAL_STATE for any other status
   */
  async retry(workflow: WorkflowReference, id: string, options: RetryWorkflowOptions = {}): Promise<void> {
    const key = validateWorkflowKey(this.#host, workflow, id);
    const copy = copyArgument(options);
    await this.#catchUpWithEarlierCalls(key);
    await this.#awaitPendingTermination(key);
    return retryWorkflow(this.#host, key, copy);
  }

  /**
   * Like `retry`, but starts a copy under a new id. The original may have any status and does not change.
   * @throws WorkflowError WORKFLOW_NOT_FOUND, or ILLEGAL_STATE if the new id belongs to an unrelated workflow
   */
  async fork<W extends WorkflowReference>(workflow: W, id: string, options: ForkOptions): Promise<ClientHandle<W>> {
    const copy = copyArgument(options);
    await forkWorkflow(this.#host, validateWorkflowKey(this.#host, workflow, id), copy);
    return this.handle(workflow, copy.id);
  }

  /**
   * Deletes an ended workflow and its history, but not its children. Returns false if it does not exist. Waits up to
   * 10 s for a pending termination.
   * @throws WorkflowError ILLEGAL_STATE if it has not ended
   */
  async delete(workflow: WorkflowReference, id: string): Promise<boolean> {
    const key = validateWorkflowKey(this.#host, workflow, id);
    await this.#catchUpWithEarlierCalls(key);
    const record = await this.#host.records.quiet.runs.getOutline(key);
    if (record === undefined) return false;
    if (!hasEnded(record.status) && !(await this.#awaitTermination(record))) return true;
    // Signals that begin the next run were accepted, so they must not be deleted with this one.
    if (
      this.#permitsIdReuse(key) &&
      (await beginRunForUnreadSignals(key, undefined, this.#host).catch(ignoreUnreadableData))
    ) {
      this.#host.dispatch(key, false);
      return true;
    }
    const isDeleted = await this.#host.records.quiet.runs.deleteEnded(key);
    if (isDeleted === undefined) throw unsupportedByStoreError(this.#host.records.storeName, 'deletion', 'delete');
    this.#host.telemetry.contextOf({}, { workflow: key.name, id, kind: 'delete' });
    return isDeleted;
  }

  /**
   * Deletes what no worker can finish: everything of a workflow type that was removed, or with `id`, one workflow in any
   * state. Nothing is compensated, and parents are not told.
   * @returns the number of workflows deleted
   * @throws ConfigurationError without `id`, if the type is registered here
   */
  purge(name: string, id?: string): Promise<number> {
    return purgeWorkflows(this.#host, name, id);
  }

  /** A call that went through the topic must not reach the run that follows. The event handler reports any error. */
  async #catchUpWithEarlierCalls(key: WorkflowKey): Promise<void> {
    await this.#sender.storePublishedEvents(key).catch(() => undefined);
  }

  /**
   * `terminate` resolves once its event is stored, and a worker ends the workflow afterwards.
   * @returns whether the workflow had a termination
   */
  async #awaitPendingTermination(key: WorkflowKey): Promise<boolean> {
    const record = await this.#host.records.quiet.runs.getOutline(key);
    const isTerminating = await this.#host.records.quiet.inboxes.hasUnread(key, 'terminate');
    if (record === undefined || !isTerminating) return false;
    await this.handleOfRecord(record)
      .result({ timeoutMs: TERMINATION_TIMEOUT_MS })
      .catch(() => undefined);
    return true;
  }

  /** Lets the calls that follow a start reach its run. If this fails, a worker begins the run. */
  async #beginRunAfterTermination(key: WorkflowKey): Promise<void> {
    if ((await this.#awaitPendingTermination(key)) && (await beginRunForUnreadSignals(key, undefined, this.#host)))
      this.#host.dispatch(key, false);
  }

  /** @returns false if another run has replaced it since */
  async #awaitTermination(terminated: WorkflowRecord): Promise<boolean> {
    const key = { name: terminated.name, id: terminated.id };
    const handle = this.handleOfRecord(terminated);
    const isTerminating = await this.#awaitPendingTermination(key);
    const record = await handle.describe();
    if (record === undefined || hasEnded(record.status)) return record !== undefined;
    const remedy = isTerminating
      ? 'no worker has applied its termination yet'
      : 'cancel or terminate it, and wait for it to end, before you delete it';
    throw wrongStateError(key, `is ${record.status}; ${remedy}`);
  }

  /**
   * Requests cancellation: pending waits reject, and completed steps are compensated. Has no effect on a finished
   * workflow. A cancellation that arrives before the workflow starts is kept for 24 hours.
   */
  async cancel(workflow: WorkflowReference, id: string): Promise<void> {
    return this.#sendControlEvent(this.#sender, validateWorkflowKey(this.#host, workflow, id), 'cancel');
  }

  /** Makes a worker end the workflow at once, without compensation. Its children keep running. */
  async terminate(workflow: WorkflowReference, id: string): Promise<void> {
    return this.#sendControlEvent(this.#sender, validateWorkflowKey(this.#host, workflow, id), 'terminate');
  }

  /** Holds a workflow until `resume`. Running steps finish, and events are kept. @throws WorkflowError if it is missing or has ended */
  async pause(workflow: WorkflowReference, id: string): Promise<void> {
    const key = validateWorkflowKey(this.#host, workflow, id);
    await this.#catchUpWithEarlierCalls(key);
    return sendOperatorCommand(this.#host, key, 'pause');
  }

  /** Pauses all workflows of a type, including later ones. Workers obey within one scan interval. */
  async pauseType(workflow: WorkflowReference): Promise<void> {
    return this.#host.records.quiet.typePauses.add(validateWorkflowKey(this.#host, workflow, 'all').name);
  }

  /** Ends `pauseType`. A workflow that was paused on its own stays paused. */
  async resumeType(workflow: WorkflowReference): Promise<void> {
    return resumeType(this.#host, validateWorkflowKey(this.#host, workflow, 'all').name);
  }

  /** Runs the steps that wait for their next attempt now. @throws WorkflowError if the workflow is missing or has ended */
  async retryNow(workflow: WorkflowReference, id: string): Promise<void> {
    return sendOperatorCommand(this.#host, validateWorkflowKey(this.#host, workflow, id), 'retry-now');
  }

  /** Names the finished work that `retry` or `fork` may do again, although it was not undone. */
  async previewRetry(
    workflow: WorkflowReference,
    id: string,
    { from }: RetryWorkflowOptions = {},
  ): Promise<readonly string[]> {
    return findRepeatedWork(await this.history(workflow, id), from);
  }

  /** Continues a paused or `stuck` workflow. Resets the attempts of the step or compensation that holds it. */
  async resume(workflow: WorkflowReference, id: string): Promise<void> {
    return this.#sendControlEvent(this.#sender, validateWorkflowKey(this.#host, workflow, id), 'resume');
  }

  /** Returns the current state, or undefined if the workflow does not exist. */
  async describe(workflow: WorkflowReference, id: string): Promise<WorkflowRecord | undefined> {
    const key = validateWorkflowKey(this.#host, workflow, id);
    return this.#host.records.quiet.runs.get(key);
  }

  /** Whether a start would replace this run. @internal */
  allowsIdReuse(record: WorkflowRecord): boolean {
    return allowsReuse(idReuseOf({ record }, this.#host.versions(record.name)), record.status);
  }

  /** Like `describe`, but also finds a workflow that cannot be decoded. @internal */
  async describeOrOutline(workflow: WorkflowReference, id: string): Promise<WorkflowRecord | undefined> {
    const key = validateWorkflowKey(this.#host, workflow, id);
    return this.#host.records.quiet.runs.getOrOutline(key);
  }

  /** Returns the record and journal. @throws WorkflowError WORKFLOW_NOT_FOUND */
  async history(workflow: WorkflowReference, id: string): Promise<WorkflowHistory> {
    const key = validateWorkflowKey(this.#host, workflow, id);
    const { record, journal } = await readWorkflow(this.#host, key);
    return { format: 'pulsework-workflow-history', v: 1, record: withoutInputAcceptance(record), journal };
  }

  /** Lists workflows by creation time, 100 by default. Pass the last record as `after` to get the next page. */
  async list(filter: ListOptions = {}): Promise<readonly WorkflowRecord[]> {
    const check = new OptionChecker('list');
    if (check.object('filter', filter)) checkOptions(LIST_OPTIONS, filter, check);
    check.throwIfAny();
    check.positiveInteger('limit', filter.limit);
    check.nonEmptyString('name', filter.name);
    check.oneOf('order', filter.order, ['oldest', 'newest']);
    check.oneOf('status', filter.status, WORKFLOW_STATUSES);
    for (const name of ['createdFromMs', 'createdBeforeMs'] as const)
      if (filter[name] !== undefined && !Number.isFinite(filter[name]))
        check.problem(`"${name}" must be epoch milliseconds, got ${describeValue(filter[name])}`);
    if (filter.after !== undefined && !isListCursor(filter.after))
      check.problem('"after" must be a record returned by list(), or its { createdMs, name, id }');
    if (filter.attributes !== undefined && !isStringMap(filter.attributes))
      check.problem('"attributes" must be an object with string values');
    check.throwIfAny();
    if (filter.order === 'newest' && this.#host.records.capabilities.listsNewestFirst !== true)
      throw unsupportedByStoreError(
        this.#host.records.storeName,
        'newest-first listing',
        'capabilities.listsNewestFirst',
      );
    return this.#listPage({ ...filter, limit: filter.limit ?? DEFAULT_LIST_LIMIT });
  }

  /** Skips the internal records of schedules and limits. */
  async #listPage(filter: WorkflowFilter): Promise<readonly WorkflowRecord[]> {
    const page: WorkflowRecord[] = [];
    for (let { after } = filter; ;) {
      const request = { ...filter, after };
      const records = await this.#host.records.quiet.runs.list(request);
      for (const record of records) if (!isInternalRecord(record)) page.push(record);
      if (records.length < filter.limit || page.length >= filter.limit) return page.slice(0, filter.limit);
      after = records.at(-1);
    }
  }

  async #sendControlEvent(sender: RunSender, key: WorkflowKey, kind: 'cancel' | 'terminate' | 'resume'): Promise<void> {
    // Workers of earlier releases store the id as it is, so it has its stored form already.
    const eventId = storedEventId({ kind, eventId: this.#newId() });
    const { ignoreReason } = await sender.send(key, { v: 1, id: key.id, kind, eventId });
    if (ignoreReason !== undefined && kind === 'resume') await this.#warnIfWorkflowFailed(key, kind);
  }

  async #warnIfWorkflowFailed({ name, id }: WorkflowKey, call: string): Promise<void> {
    const record = await this.describe(name, id).catch(() => undefined);
    if (record?.status === 'failed')
      this.#host.logger.warn(`${call}() has no effect on a failed workflow; use retry()`, { workflow: name, id });
  }

  async #buildStartEvent(key: WorkflowKey, options: StartOptions): Promise<StartEvent> {
    const newest = this.#host.versions(key.name)[0];
    const hasHandle = this.#permitsIdReuse(key) || undefined;
    const attributes = options.attributes && { ...options.attributes };
    const { eventId = hasHandle && this.#newId() } = options;
    const format = eventFormatFor(options);
    const what = `the input of workflow ${describeKey(key)}`;
    const checked = await toValidatedStoredValue(newest?.options.input, options.input, what);
    if ('problem' in checked) throw invalidValueError(key, `its input does not match the schema: ${checked.problem}`);
    const input = checked.value;
    return {
      ...format,
      id: key.id,
      kind: 'start',
      version: newest?.options.version,
      input,
      attributes,
      eventId,
      hasHandle,
    };
  }

  #permitsIdReuse({ name }: WorkflowKey): boolean {
    return anyVersionPermitsIdReuse(this.#host.versions(name));
  }

  async #createSignal(
    key: WorkflowKey,
    name: string,
    payload: unknown,
    options: SignalSendOptions,
  ): Promise<NonNullable<StartEvent['signal']>> {
    const check = new OptionChecker('signal');
    check.required({ name }, { name: 'a string' });
    check.nonEmptyString('name', name);
    checkOptionsArgument(SIGNAL_OPTIONS, options, check);
    check.throwIfAny();
    const versions = this.#host.versions(key.name);
    const eventId = options.eventId ?? this.#newId();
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

  #resolveKeyForStart(
    workflow: WorkflowReference,
    options: StartOptions,
    table: typeof START_OPTIONS = START_OPTIONS,
  ): WorkflowKey {
    const check = new OptionChecker('start');
    checkOptionsArgument(table, options, check, '{ id, input }');
    check.throwIfAny();
    check.nonEmptyString('eventId', options.eventId);
    if (options.attributes !== undefined && !isStringMap(options.attributes))
      check.problem('"attributes" must be an object with string values');
    check.throwIfAny();
    const key = validateWorkflowKey(this.#host, workflow, options.id);
    if (options.ifRunning === 'replace' && !this.#permitsIdReuse(key))
      check.problem(
        `"ifRunning" begins a new run under the same id, so set "idReuse" in the definition and contract of "${key.name}"`,
      );
    check.throwIfAny();
    return key;
  }

  #newId(): string {
    return generateUuid(() => Math.floor(this.#host.idRandom() * 2 ** 32));
  }
}

/** A start without these options keeps the format that every release reads. */
function eventFormatFor({ startAt, timeoutMs, ifRunning }: StartOptions): Pick<StartEvent, 'v' | 'options'> {
  if (startAt === undefined && timeoutMs === undefined && ifRunning !== 'replace') return { v: 1 };
  const options = { startAtMs: startAt?.getTime(), timeoutMs, ...(ifRunning === 'replace' && { ifRunning }) };
  return { v: START_OPTIONS_EVENT_FORMAT, options };
}

function validateEventsOptions(options: { readonly signal?: AbortSignal | undefined }): typeof options {
  assertValidOptions('events', { signal: option.checkedSeparately() }, options);
  return options;
}

function isListCursor(after: unknown): boolean {
  const { createdMs, name, id } = (after ?? {}) as Readonly<Record<string, unknown>>;
  return Number.isFinite(createdMs) && typeof name === 'string' && typeof id === 'string';
}

/** @throws ConfigurationError; WorkflowError WORKFLOW_NOT_FOUND if the name is not registered */
function validateWorkflowKey(host: ClientHost, workflow: WorkflowReference, id: string): WorkflowKey {
  const name = workflowNameOf(workflow);
  const check = new OptionChecker('workflow');
  check.required({ id }, { id: 'a string' });
  check.nonEmptyString('id', id);
  if (name === undefined) check.problem('expected a workflow name, definition or class');
  check.throwIfAny();
  if (host.names.includes(name ?? '')) return { name: name ?? '', id };
  throw notRegisteredError(name ?? '', host.names);
}
