// The public workflow client. Changes are sent as events; reads go directly to the store.
import { describeValue } from '../core/base/errors.js';
import type { PulseworkError } from '../core/base/errors.js';
import { WORKFLOW_STATUSES } from '../core/records/workflow-journal.js';
import { OptionChecker } from '../core/base/options.js';
import type { WorkflowFilter, WorkflowKey, WorkflowRecord } from '../ports/workflow-store.js';
import { extenderOf, shareResolver } from '../runtime/extension.js';
import type { WorkflowInput, WorkflowReference, WorkflowResult } from './define/definition.js';
import { referencedName } from './define/definition.js';
import { isStringMap } from './events/event-message.js';
import { EventSender } from './event-sender.js';
import { followed } from './follow.js';
import { openStore } from './open-store.js';
import { answerOf } from './query.js';
import { plainValue } from './define/plain-value.js';
import { checkedValue } from './define/planned-workflow.js';
import { uuidOf } from './replay/seeded-values.js';
import type { ProgressEvent, ProgressOptions } from './worker/progress-feed.js';
import { workflowTimeline } from './timeline.js';
import type { ResultOptions, SignalSendOptions, WorkflowHandle, WorkflowHistory } from './workflow-handle.js';
import { resultOf } from './workflow-handle.js';
import { WorkflowError, keyOf } from './define/workflow-errors.js';
import { WorkflowMachine } from './workflow-machine.js';
import { bindWorkflows } from './define/workflow-plans.js';
import type { WorkflowsOptions } from './workflows-options.js';
import { resolveWorkflowsOptions } from './workflows-options.js';

export interface StartOptions<In = unknown> {
  /** A business id, such as an order id. Only one workflow can exist for each name and id. */
  readonly id: string;
  readonly input: In;
  /** Search attributes for `list`. @default none */
  readonly attributes?: Readonly<Record<string, string>> | undefined;
}

export type ListOptions = Partial<WorkflowFilter>;

/** Default page size of `list`. */
const DEFAULT_LIMIT = 100;

/** Runs, controls and inspects durable workflows. Create an instance with `Workflows.start`. */
export class Workflows {
  /**
   * Opens the store and subscriptions, and resumes stored workflows. Leaves nothing open if it fails. Concurrent
   * calls on one runtime take effect one after the other. A drain cancels a call in progress with ILLEGAL_STATE.
   * @throws ConfigurationError listing every problem in the options and definitions
   * @throws PulseworkError START_FAILED, ILLEGAL_STATE; CALL_TIMED_OUT if the store does not open within `callTimeoutMs`
   * @example
   * const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [checkout] });
   */
  static async start(options: WorkflowsOptions): Promise<Workflows> {
    const resolved = resolveWorkflowsOptions(options);
    const resolver = shareResolver(resolved.runtime, options.resolve);
    // Holds what must be closed on failure, until the runtime takes over.
    let opened: { close(): Promise<void> }[] = [resolver];
    try {
      const bound = await bindWorkflows(resolved.unbound, resolver);
      await openStore(resolved.runtime, resolved.store);
      opened.push(resolved.store);
      let machine!: WorkflowMachine;
      await extenderOf(resolved.runtime)?.((context) => {
        machine = new WorkflowMachine(resolved, bound, context);
        opened = [];
        return machine;
      });
      return new Workflows(resolved, machine);
    } catch (error) {
      await Promise.allSettled(opened.map(async (part) => part.close()));
      throw error;
    }
  }

  readonly #sender: EventSender;
  readonly #machine: WorkflowMachine;

  private constructor({ runtime }: Pick<WorkflowsOptions, 'runtime'>, machine: WorkflowMachine) {
    this.#sender = new EventSender(runtime, machine);
    this.#machine = machine;
  }

  /**
   * Starts a workflow on any available worker. Resolves once the workflow is stored or, while the store is down,
   * once the broker confirms the start. Has no effect if a workflow with this name and id exists, even a finished one.
   * @throws WorkflowError WORKFLOW_VALUE_INVALID, or WORKFLOW_NOT_FOUND if the name is not registered
   * @throws the same errors as `publish`
   * @example
   * const handle = await workflows.start(checkout, { id: 'order-1', input: { orderId: 'order-1' } });
   * const receipt = await handle.result();
   */
  async start<W extends WorkflowReference>(
    workflow: W,
    options: StartOptions<WorkflowInput<W>>,
  ): Promise<WorkflowHandle<WorkflowResult<W>>> {
    const key = this.#startKey(workflow, options);
    const newest = this.#machine.newest(key.name);
    const checked = await checkedValue(newest?.options.input, options.input);
    if ('problem' in checked) throw invalid(key, `its input does not match the schema: ${checked.problem}`);
    const input = plainValue(options.input, `the input of workflow ${keyOf(key)}`);
    const { attributes } = options;
    await this.#sender.send(key, {
      v: 1,
      id: key.id,
      kind: 'start',
      version: newest?.options.version,
      input,
      attributes,
    });
    return this.handle(workflow, key.id);
  }

  /** Returns a handle to a workflow, regardless of where or when it was started. */
  handle<W extends WorkflowReference>(workflow: W, id: string): WorkflowHandle<WorkflowResult<W>> {
    const key = this.#keyOf(workflow, id);
    return {
      ...key,
      result: (options?: ResultOptions) => resultOf(this.#machine, key, options) as Promise<WorkflowResult<W>>,
      signal: (name, payload, options) => this.signal(key.name, id, name, payload, options),
      query: (name) => this.query(key.name, id, name),
      cancel: () => this.cancel(key.name, id),
      terminate: () => this.terminate(key.name, id),
      resume: () => this.resume(key.name, id),
      describe: () => this.describe(key.name, id),
      history: () => this.history(key.name, id),
      timeline: async () => workflowTimeline(await this.history(key.name, id)),
      events: (options = {}) => followed(this.#machine, key, checkedFollow(options).signal),
    };
  }

  /**
   * Sends a signal to `flow.signal`. Resolves once it is durable, like `start`. A signal that arrives before the workflow
   * starts is kept for 24 hours. A signal that arrives after it ends is dropped.
   * @throws WorkflowError WORKFLOW_VALUE_INVALID if the newest definition rejects the signal name or payload
   * @example
   * await workflows.signal(checkout, 'order-1', 'packed', { by: 'dock-3' });
   */
  async signal(
    workflow: WorkflowReference,
    id: string,
    name: string,
    payload?: unknown,
    options: SignalSendOptions = {},
  ): Promise<void> {
    const key = this.#keyOf(workflow, id);
    const check = new OptionChecker('signal');
    check.required({ name }, { name: 'a string' });
    check.nonEmptyString('name', name);
    check.options(options, ['eventId']);
    check.nonEmptyString('eventId', options.eventId);
    check.throwIfAny();
    const signals = this.#machine.newest(key.name)?.options.signals;
    if (signals !== undefined && !Object.hasOwn(signals, name))
      throw invalid(
        key,
        `its definition does not declare the signal ${JSON.stringify(name)}; declared signals: ${Object.keys(signals).join(', ')}`,
      );
    const checked = await checkedValue(signals?.[name], payload);
    if ('problem' in checked) throw invalid(key, `signal ${JSON.stringify(name)}: ${checked.problem}`);
    const plain = plainValue(payload, `signal ${JSON.stringify(name)}`);
    const eventId = options.eventId ?? this.#newId();
    await this.#sender.send(key, { v: 1, id, kind: 'signal', eventId, name, payload: plain });
  }

  /**
   * Calls the handler registered with `flow.query`. Replays the recorded history locally and runs no steps.
   * @throws WorkflowError WORKFLOW_NOT_FOUND, WORKFLOW_DIVERGED, WORKFLOW_VALUE_INVALID
   */
  async query(workflow: WorkflowReference, id: string, name: string): Promise<unknown> {
    return answerOf(this.#machine, this.#keyOf(workflow, id), name);
  }

  /**
   * Requests cancellation: pending waits reject, and completed steps are compensated. Has no effect on a finished
   * workflow.
   */
  async cancel(workflow: WorkflowReference, id: string): Promise<void> {
    return this.#tell(workflow, id, 'cancel');
  }

  /** Ends the workflow immediately, without compensation. Its children keep running. */
  async terminate(workflow: WorkflowReference, id: string): Promise<void> {
    return this.#tell(workflow, id, 'terminate');
  }

  /** Resumes a `stuck` workflow after you fix the cause. Resets the failed compensation's retry limit. */
  async resume(workflow: WorkflowReference, id: string): Promise<void> {
    return this.#tell(workflow, id, 'resume');
  }

  /** Returns the current state, or undefined if the workflow does not exist. */
  async describe(workflow: WorkflowReference, id: string): Promise<WorkflowRecord | undefined> {
    const key = this.#keyOf(workflow, id);
    return this.#machine.storeOnce('reading a workflow', (store) => store.get(key));
  }

  /** Returns the record and journal. @throws WorkflowError WORKFLOW_NOT_FOUND */
  async history(workflow: WorkflowReference, id: string): Promise<WorkflowHistory> {
    const key = this.#keyOf(workflow, id);
    const snapshot = await this.#machine.storeOnce('reading a workflow', (store) => store.read(key));
    if (snapshot === undefined) throw notFound(key);
    const { record, journal } = snapshot;
    return { format: 'pulsework-workflow-history', v: 1, record, journal };
  }

  /**
   * Streams future progress on this worker as it is recorded. If `buffer` overflows, the oldest events are replaced by
   * `{ kind: 'missed', count }`. Stops on `signal`, on `break`, or once the runtime has closed and the buffer is empty.
   */
  events(options: ProgressOptions = {}): AsyncIterableIterator<ProgressEvent> {
    return this.#machine.feed.listen(options);
  }

  /** Lists workflows in creation order, 100 by default. Pass the last record as `after` to get the next page. */
  async list(filter: ListOptions = {}): Promise<readonly WorkflowRecord[]> {
    const check = new OptionChecker('list');
    const known = ['name', 'status', 'attributes', 'createdFromMs', 'createdBeforeMs', 'after', 'limit'];
    if (check.object('filter', filter)) check.unknownOptions(filter, known);
    check.throwIfAny();
    check.positiveInteger('limit', filter.limit);
    check.nonEmptyString('name', filter.name);
    check.oneOf('status', filter.status, WORKFLOW_STATUSES);
    for (const name of ['createdFromMs', 'createdBeforeMs'] as const)
      if (filter[name] !== undefined && !Number.isFinite(filter[name]))
        check.problem(`"${name}" must be epoch milliseconds, got ${describeValue(filter[name])}`);
    if (filter.after !== undefined && !isPlace(filter.after))
      check.problem('"after" must be a record returned by list(), or its { createdMs, name, id }');
    if (filter.attributes !== undefined && !isStringMap(filter.attributes))
      check.problem('"attributes" must be an object with string values');
    check.throwIfAny();
    const whole = { ...filter, limit: filter.limit ?? DEFAULT_LIMIT };
    return this.#machine.storeOnce('listing workflows', (store) => store.list(whole));
  }

  #tell(workflow: WorkflowReference, id: string, kind: 'cancel' | 'terminate' | 'resume'): Promise<void> {
    return this.#sender.send(this.#keyOf(workflow, id), { v: 1, id, kind, eventId: this.#newId() });
  }

  #startKey(workflow: WorkflowReference, options: StartOptions): WorkflowKey {
    const check = new OptionChecker('start');
    if (check.object('options', options, '{ id, input }')) check.unknownOptions(options, ['id', 'input', 'attributes']);
    check.throwIfAny();
    if (options.attributes !== undefined && !isStringMap(options.attributes))
      check.problem('"attributes" must be an object with string values');
    check.throwIfAny();
    return this.#keyOf(workflow, options.id);
  }

  #keyOf(workflow: WorkflowReference, id: string): WorkflowKey {
    const name = referencedName(workflow);
    const check = new OptionChecker('workflow');
    check.required({ id }, { id: 'a string' });
    check.nonEmptyString('id', id);
    if (name === undefined) check.problem('expected a workflow name, definition or class');
    check.throwIfAny();
    if (this.#machine.names.includes(name ?? '')) return { name: name ?? '', id };
    const known = this.#machine.names.join(', ');
    throw new WorkflowError(
      'WORKFLOW_NOT_FOUND',
      `no definition of workflow ${JSON.stringify(name)}; registered workflows: ${known}`,
    );
  }

  #newId(): string {
    return uuidOf(() => Math.floor(this.#machine.random() * 2 ** 32));
  }
}

function invalid(workflow: WorkflowKey, rule: string): PulseworkError {
  return new WorkflowError('WORKFLOW_VALUE_INVALID', `workflow ${keyOf(workflow)}: ${rule}`, { workflow });
}

function checkedFollow(options: { readonly signal?: AbortSignal | undefined }): typeof options {
  const check = new OptionChecker('events');
  check.options(options, ['signal']);
  check.throwIfAny();
  return options;
}

function isPlace(after: unknown): boolean {
  const { createdMs, name, id } = (after ?? {}) as Readonly<Record<string, unknown>>;
  return Number.isFinite(createdMs) && typeof name === 'string' && typeof id === 'string';
}

function notFound(workflow: WorkflowKey): WorkflowError {
  return new WorkflowError('WORKFLOW_NOT_FOUND', `workflow ${keyOf(workflow)} was not found`, { workflow });
}
