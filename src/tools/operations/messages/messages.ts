// The API for finding and replaying retained messages, and for waiting retries.
import { toDate } from '../../../core/base/temporal.js';
import { assertTimeUnits } from '../../../core/handler/mistaken-time.js';
import { ConfigurationError } from '../../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import { hours } from '../../../core/base/options.js';
import { isEventType } from '../../../core/handler/routing.js';
import { planStart, type StartPlan } from '../../../handlers/plan/start-checks.js';
import type { RuntimeClientRegistration } from '../../../workflow/client/workflow-client.js';
import { runtimeOptionsOf, type PulseworkConfig } from '../config.js';
import { dateOption } from '../dead-letters/query.js';
import type { DeadLettersOptions } from '../dead-letters/types.js';
import { WorkflowHandlers } from '../workflow-handlers.js';
import { eraseOutcomes } from './erase-outcomes.js';
import { Inspection } from './inspection.js';
import { MessageSearch } from './message-search.js';
import { buildStories, type PayloadListener } from './message-story.js';
import { startMessageOf } from '../workflows/start-message.js';
import { findWorkflowsById, type WorkflowLookup } from './related-workflows.js';
import { Replay } from './reprocess/replay.js';
import type { TimeRange } from './topic-range.js';
import type {
  EraseOutcomesOptions,
  EraseOutcomesResult,
  FindOptions,
  FindResult,
  MessageRange,
  ReplayOptions,
  ReplayResult,
  RetriesOptions,
  RetriesResult,
} from './types.js';
import { listRetries, runRetries } from './waiting-retries.js';

const COMMON_OPTIONS = { signal: option.checkedSeparately(), onProgress: option.function() };
const RANGE_OPTIONS = { ...COMMON_OPTIONS, since: dateOption, until: dateOption };
const FIND_OPTIONS = {
  ...RANGE_OPTIONS,
  topic: option.nonEmptyString(),
  limit: option.positiveInteger(),
} satisfies OptionTable<FindOptions>;
const RETRIES_OPTIONS = {
  ...COMMON_OPTIONS,
  handler: option.nonEmptyString(),
  id: option.nonEmptyString(),
  limit: option.positiveInteger(),
} satisfies OptionTable<RetriesOptions>;
const REPLAY_OPTIONS = {
  ...RANGE_OPTIONS,
  since: { ...dateOption, required: 'a Date' },
  handler: option.nonEmptyString({ required: 'the name of a handler' }),
  key: option.nonEmptyString(),
  keys: option.satisfying(
    'an array of one or more non-empty strings',
    (keys) => Array.isArray(keys) && keys.length > 0 && keys.every((key) => typeof key === 'string' && key !== ''),
  ),
  types: option.custom((check, name, value) => {
    if (value !== undefined && !(Array.isArray(value) && value.length > 0 && value.every(isEventType))) {
      check.problem(`"${name}" must be an array of one or more event types`);
    }
  }),
  again: option.boolean(),
  newest: option.boolean(),
  replace: option.boolean(),
  from: option.nonEmptyString(),
  replayId: option.nonEmptyString(),
  dryRun: option.boolean(),
} satisfies OptionTable<ReplayOptions>;
const ERASE_OPTIONS = {
  handler: REPLAY_OPTIONS.handler,
  keys: {
    ...option.custom((check, name, value) => {
      if (value !== undefined && !(Array.isArray(value) && value.every((key) => typeof key === 'string'))) {
        check.problem(`"${name}" must be an array of strings`);
      }
    }),
    required: 'an array of idempotency keys',
  },
  dryRun: option.boolean(),
} satisfies OptionTable<EraseOutcomesOptions>;

/**
 * The retained messages of an application. Each call streams them in bounded memory.
 * @example
 * const { messages } = await new Messages({ transport, handlers: [chargeOrder] }).find('order-7');
 */
export class Messages {
  readonly #config: PulseworkConfig;
  readonly #start: StartPlan;
  readonly #workflows: WorkflowHandlers;

  /** Does not connect or start anything. @throws ConfigurationError */
  constructor({ transport, ...config }: DeadLettersOptions) {
    const application = runtimeOptionsOf(config, transport);
    this.#config = config;
    this.#workflows = new WorkflowHandlers(config.workflows, config.workflowCodec);
    this.#start = planStart({ ...application, handlers: [...application.handlers, ...this.#workflows.allHandlers] });
    if (!('listTopics' in transport)) {
      throw new ConfigurationError([
        `the ${transport.name} transport cannot browse messages; use wire() from pulsework/wire`,
      ]);
    }
  }

  /**
   * Says what each handler has done with the matching messages.
   * @param term a key, message id, correlation id, trace id or workflow id. Undefined matches every message.
   */
  async find(term: string | undefined, options: FindOptions = {}): Promise<FindResult> {
    const { store, declaredWorkflows: definitions } = this.#workflows;
    let opening: Promise<void> | undefined;
    const lookup: WorkflowLookup | undefined = store && {
      definitions,
      get: (key) => (opening ??= store.open()).then(() => store.get(key)),
    };
    try {
      return await this.findWith(lookup, term, options);
    } finally {
      await opening?.then(
        () => store?.close(),
        () => undefined,
      );
    }
  }

  /** Like `find`, for a process whose workflow stores are already open. @internal */
  async findWith(
    lookup: WorkflowLookup | undefined,
    term: string | undefined,
    options: FindOptions,
    onPayload?: PayloadListener,
  ): Promise<FindResult> {
    assertValidOptions('find', FIND_OPTIONS, options);
    const range = this.#rangeOf(options);
    return this.#inspect(options, async (inspection) => {
      const records =
        term === undefined || lookup === undefined ? [] : await findWorkflowsById(term, lookup, inspection);
      const starts = records.flatMap((record) => startMessageOf(record) ?? []);
      let search = await new MessageSearch(inspection, term, options, starts).run(range);
      if (search.originIdOfTerm !== undefined) {
        search = await new MessageSearch(inspection, search.originIdOfTerm, options).run(range);
      }
      const messages = await buildStories(search.found, inspection, lookup, onPayload);
      const workflows = records.map(({ name, id, status }) => ({ name, id, status }));
      return {
        messages,
        ...(workflows.length > 0 && { workflows }),
        scanned: search.scanned,
        ...range,
        ...inspection.findings,
      };
    });
  }

  /** The newest messages of any age, without a scan of their topics. @internal */
  async newest(lookup: WorkflowLookup, options: Pick<FindOptions, 'topic' | 'signal'>): Promise<FindResult> {
    const range = this.#rangeOf({ since: new Date(0) });
    return this.#inspect(options, async (inspection) => {
      const search = await new MessageSearch(inspection, undefined, options).runFromEnd(range);
      const messages = await buildStories(search.found, inspection, lookup);
      return { messages, scanned: search.scanned, ...range, ...inspection.findings };
    });
  }

  /**
   * Runs a handler in this process on retained messages. No subscription receives them again.
   *
   * A message keeps its id and publish time. Without `again`, `idempotent` publishes its recorded outputs again, with
   * their original ids. With `again`, a trigger replaces an ended run and its history, whatever `idReuse` says. An
   * unfinished run continues and makes the replay incomplete, so repeat the replay with its `replayId` later. With
   * `newest`, a run that began after `until` is never replaced.
   */
  async replay(options: ReplayOptions): Promise<ReplayResult> {
    return this.prepareReplay([], options)();
  }

  /**
   * Checks the options of a replay, and returns the function that runs it once.
   * @param running the workflows that this process already runs
   * @throws ConfigurationError
   * @internal
   */
  prepareReplay(running: readonly RuntimeClientRegistration[], options: ReplayOptions): () => Promise<ReplayResult> {
    assertValidOptions('replay', REPLAY_OPTIONS, options);
    const inspection = new Inspection(this.#start, options.signal);
    const replay = new Replay(inspection, this.#config, { ...options, ...this.#rangeOf(options) }, running);
    replay.assertCanRun();
    return () => closeAfter(inspection, () => replay.run());
  }

  /** Removes the outgoing messages and error texts from idempotency records. A duplicate still does not run. */
  async eraseOutcomes(options: EraseOutcomesOptions): Promise<EraseOutcomesResult> {
    assertValidOptions('eraseOutcomes', ERASE_OPTIONS, options);
    return this.#inspect({}, (inspection) => eraseOutcomes(inspection, options));
  }

  /** Counts and lists the messages that wait for a retry. */
  async retries(options: RetriesOptions = {}): Promise<RetriesResult> {
    assertValidOptions('retries', RETRIES_OPTIONS, options);
    return this.#inspect(options, (inspection) => listRetries(inspection, options));
  }

  /** Ends the delay of waiting retries. They keep their attempt counts. */
  async retryNow(options: RetriesOptions = {}): Promise<Omit<RetriesResult, 'retries'>> {
    assertValidOptions('retryNow', RETRIES_OPTIONS, options);
    return this.#inspect(options, (inspection) => runRetries(inspection, options));
  }

  async #inspect<T>({ signal }: MessageRange, work: (inspection: Inspection) => Promise<T>): Promise<T> {
    return closeAfter(new Inspection(this.#start, signal), work);
  }

  #rangeOf({ since, until }: MessageRange): TimeRange {
    assertTimeUnits('Messages', { since, until }, this.#start.options.clock);
    const untilMs = toDate(until)?.getTime() ?? this.#start.options.clock.now() + 1;
    const sinceMs = toDate(since)?.getTime() ?? untilMs - hours(24);
    if (sinceMs >= untilMs) throw new ConfigurationError(['"since" must be before "until", and in the past']);
    return { sinceMs, untilMs };
  }
}

async function closeAfter<T>(inspection: Inspection, work: (inspection: Inspection) => Promise<T>): Promise<T> {
  try {
    return await work(inspection);
  } finally {
    await inspection.close();
  }
}
