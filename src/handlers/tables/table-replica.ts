// A runtime's copy of one table. A compacted view has no tombstones, so a reader of it can miss a delete. Each load
// therefore combines three readers:
// 1. A follower reads the uncompacted topic from the moment the load begins, and keeps the table current afterwards.
// 2. A first pass over the compacted view supplies the older values.
// 3. A second pass, in the background, finds the keys whose tombstones a compaction removed during the first.
// Pulsar silently skips a ledger that it deletes during a read, as it may when a compaction ends. The table therefore
// loads again if the first pass has skipped a message, and removes a key only if a third pass lacks it too.
// The broker may delete messages while the follower is disconnected or far behind, so both can begin a new load.
import { PulseworkError, catchIfPromise, isClosedError, toError } from '../../core/base/errors.js';
import { exponentialDelayMs } from '../../core/base/exponential-delay.js';
import { minutes, seconds } from '../../core/base/options.js';
import { endsWithin, sleep } from '../../core/base/async/waits.js';
import type { SchemaRegistry } from '../../core/client/writer-schemas.js';
import { isNearlyFull, type TableCopy } from '../../core/handler/table.js';
import { keyAsString } from '../../core/message/message-key.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { RuntimeStall, StallReporter } from '../../ports/operation-stall-tracker.js';
import type { TableHealth } from '../../ports/runtime-view.js';
import type { TopicReader } from '../../ports/transport.js';
import { anySchemaOptionFor } from '../base/any-schema.js';
import { DecodeFailure, isPromiseLike } from '../base/payload.js';
import type { TimedCalls } from '../base/timed-calls.js';
import type { RestorePayload } from '../hooks/receive-hooks.js';
import type { ResolvedRuntimeOptions } from '../plan/runtime-options.js';
import type { TablePlan } from '../plan/table-plans.js';
import { AppliedPositions } from './applied-positions.js';
import { watchReconnects } from './follower-reconnects.js';
import { UnavailableValue, assertAllRestored, catchRestoreFailures } from './restore-failures.js';
import { LOAD_OVERSHOOT, TableContents } from './table-contents.js';
import { createTableDecoder, isAmbiguousTombstone } from './table-decoder.js';
import { TableFeed, type TableFeedOptions } from './table-feed.js';
import { TableLog } from './table-log.js';

const PREFETCH = 2_000;
const MIN_RELOAD_DELAY_MS = 100;
const MAX_RELOAD_DELAY_MS = seconds(5);
/** Only deletes can bring a table back under its limit, and each try reads that many bytes. */
const OVER_LIMIT_RELOAD_DELAY_MS = seconds(60);
/** A table that is always too slow would otherwise do nothing but load. */
const MIN_GAP_RELOAD_INTERVAL_MS = minutes(10);
const LAG_CHECK_INTERVAL_MS = seconds(1);
/** Each partition is compacted separately, so a tombstone does not remove the value in another one. */
const MOVED_KEY_WARNING =
  'table has a key in two partitions, so a deleted key can return; publish each tombstone to every partition';
const EMPTY_PAYLOAD_WARNING =
  'table deleted a key whose value encodes to no bytes, because compaction does the same; publish null to delete a key, and give other values some content';
const RESTORED_SIZE_WARNING =
  'table exceeds "maxBytes" once its payloads are restored, but the limit counts them as they are stored; make sure that the heap can hold it';
const SKIPPED_MESSAGES_WARNING =
  'table missed messages that the broker deleted during its load, and loads again; give its topic a retention time that exceeds the time between compactions';
/** How long a handler of the table's own topic waits for the table to have its message. */
const MAX_MESSAGE_WAIT_MS = seconds(5);
const LATE_MESSAGE_WARNING =
  'table lags behind a handler of its topic, so the handler may read the value from before its message';

export interface TableServices {
  readonly options: Pick<ResolvedRuntimeOptions, 'transport' | 'clock' | 'logger' | 'callTimeoutMs'>;
  readonly calls: TimedCalls;
  readonly stalls: StallReporter<RuntimeStall>;
  readonly registry: SchemaRegistry;
  readonly restorePayload: RestorePayload | undefined;
  /** Applies the `redact` rules of all handlers. */
  readonly redact: (text: string) => string;
}

/** One load, and the following of the topic after it. Aborting the controller ends both. */
interface Load {
  readonly controller: AbortController;
  readonly contents: TableContents;
  readonly readers: TopicReader[];
  readonly positions: AppliedPositions;
  follower?: TableFeed;
  /** The follower may have missed messages, so the table lags until the next load, even if it has caught up. */
  hasGap?: true;
}

export class TableReplica implements TableCopy {
  readonly plan: TablePlan;
  values: TableContents | undefined;
  /** False until it has loaded, and from a failure until the next load has caught up. */
  isCurrent: boolean = false;
  readonly #services: TableServices;
  readonly #closing: AbortController = new AbortController();
  /** Resolved when the table becomes current. The first one is rejected if the start fails. */
  #nextCatchUp: PromiseWithResolvers<void> = Promise.withResolvers<void>();
  #load: Load | undefined;
  #detach: (() => void) | undefined;
  /** Set while the table may lack messages. */
  #behind: { readonly sinceMs: number; readonly stall: { error: Error }; readonly end: () => void } | undefined;
  #nextLagCheckMs = 0;
  #nextGapReloadMs = 0;
  readonly #log: TableLog;

  constructor(plan: TablePlan, services: TableServices) {
    this.plan = plan;
    this.#services = services;
    this.#log = new TableLog(plan.topic, services.options, services.redact);
  }

  get topic(): string {
    return this.plan.topic;
  }

  get nextCatchUp(): Promise<void> {
    return this.#nextCatchUp.promise;
  }

  /** Resolves once the table has caught up. @throws ConfigurationError, or the reason why it cannot be loaded. */
  start(): Promise<void> {
    this.#detach = this.plan.table.attach(this);
    void this.#loadUntilClosed();
    return this.nextCatchUp;
  }

  /** Whether the table has applied a message of its topic. */
  hasApplied(id: MessageId): boolean {
    return this.#load?.positions.includes(id) === true;
  }

  /**
   * Resolves once the table has applied a message of its topic, has failed, or is too far behind.
   * @returns false if `signal` ended the wait.
   */
  async waitUntilApplied(id: MessageId, signal: AbortSignal): Promise<boolean> {
    if (this.#load === undefined) return true;
    const { positions, follower, controller } = this.#load;
    const ended = Promise.withResolvers<void>();
    const end = (): void => ended.resolve();
    const stopListening = positions.onAdvance(() => (positions.includes(id) ? end() : undefined));
    for (const each of [signal, controller.signal]) each.addEventListener('abort', end);
    // The message may be older than the follower, and compaction may have hidden it from the first pass.
    if (!positions.isFollowed(id.topic)) follower?.catchUp().then(() => positions.advance(id), end);
    if (!(await endsWithin(this.#services.options.clock, ended.promise, MAX_MESSAGE_WAIT_MS))) {
      this.#log.warnOnce(LATE_MESSAGE_WARNING, { waitedMs: MAX_MESSAGE_WAIT_MS });
    }
    stopListening();
    for (const each of [signal, controller.signal]) each.removeEventListener('abort', end);
    return !signal.aborted;
  }

  health(): TableHealth {
    const { size: keys = 0, invalidKeyCount: invalidKeys = 0, bytes = 0 } = this.values ?? this.#load?.contents ?? {};
    const { clock } = this.#services.options;
    return {
      topic: this.topic,
      state: this.isCurrent ? 'current' : this.values === undefined ? 'loading' : 'stale',
      keys,
      invalidKeys,
      bytes,
      maxBytes: this.plan.table.maxBytes,
      lagMs: this.#behind === undefined ? 0 : Math.round(clock.elapsedMs() - this.#behind.sinceMs),
    };
  }

  async close(): Promise<void> {
    this.#closing.abort();
    this.#detach?.();
    this.#endLag();
    this.#load?.controller.abort(new PulseworkError('ALREADY_CLOSED', 'the runtime is closed'));
    await closeReaders(this.#load);
  }

  async #loadUntilClosed(): Promise<void> {
    const { clock } = this.#services.options;
    const { signal } = this.#closing;
    for (let failures = 0; !signal.aborted; failures++) {
      const contents = new TableContents(this.topic);
      const load = { controller: new AbortController(), contents, readers: [], positions: new AppliedPositions() };
      const error = await this.#loadAndFollow((this.#load = load));
      catchIfPromise(closeReaders(load));
      const isOverLimit = load.contents.bytes > this.plan.table.maxBytes;
      if (this.values === undefined && !isInterruptedLoad(error, failures)) {
        this.#nextCatchUp.reject(error);
        return;
      }
      if (isClosedError(error)) {
        catchIfPromise(this.close());
        return;
      }
      if (this.values === load.contents) failures = 0;
      if (this.values !== undefined) this.#beginLag(`is out of date: ${error.message}`);
      const delayMs = failures === 0 ? 0 : exponentialDelayMs(failures, MIN_RELOAD_DELAY_MS, MAX_RELOAD_DELAY_MS);
      await sleep(clock, isOverLimit ? OVER_LIMIT_RELOAD_DELAY_MS : delayMs, signal);
    }
  }

  /** @returns the error that ended it. */
  #loadAndFollow(load: Load): Promise<Error> {
    const { controller } = load;
    return new Promise((resolve) => {
      controller.signal.addEventListener('abort', () => {
        this.#markStale();
        resolve(toError(controller.signal.reason));
      });
      this.#runLoad(load).catch((error: unknown) => controller.abort(error));
    });
  }

  async #runLoad(load: Load): Promise<void> {
    const { contents, controller } = load;
    const startedMs = this.#services.options.clock.elapsedMs();
    const store = this.#createStoreFunction(load);
    const followerReader = await this.#openReader(load, false);
    // A pass can always resume after a disconnect, because the follower sees every change made since the load began.
    this.#followThroughReconnects(load, followerReader, () => follower);
    await this.#readCompactedView(load, store);
    contents.endFirstPass();
    const follower: TableFeed = this.#startFeed(load, followerReader, (message) => {
      if (this.isCurrent) this.#checkLagIfDue(load, follower);
      load.positions.markFollowed(message.id.topic);
      return store(message);
    });
    load.follower = follower;
    await follower.catchUp();
    controller.signal.throwIfAborted();
    this.#checkSize(contents);
    assertAllRestored(contents);
    this.#log.loaded(contents, this.values, startedMs);
    this.values = contents;
    this.#markCurrent();
    if (contents.size + contents.invalidKeyCount > 0) await this.#confirmKeys(load, follower);
    if (contents.hasUnconfirmedKeys()) await this.#confirmKeys(load, follower);
    contents.removeUnconfirmed();
    load.positions.stopTrackingSkips();
  }

  async #confirmKeys(load: Load, follower: TableFeed): Promise<void> {
    await this.#readCompactedView(load, ({ id, key, unreadable }) => {
      // An unfinished chunked message arrives out of order.
      if (unreadable === undefined && load.positions.hasSkipped(id)) {
        this.#log.warnOnce(SKIPPED_MESSAGES_WARNING, { ledgerId: id.ledgerId });
        throw new Error(`the broker skipped messages of ${id.topic} during the load`);
      }
      const text = keyAsString(key);
      if (text !== undefined) load.contents.confirm(text);
    });
    // Compaction may have replaced a key's value with one that lies after the end of the second pass.
    await follower.catchUp();
  }

  async #readCompactedView(load: Load, apply: TableFeedOptions['apply']): Promise<void> {
    const feed = this.#startFeed(load, await this.#openReader(load, true), apply);
    await feed.catchUp();
    await feed.close();
  }

  async #openReader({ controller, readers }: Load, readCompacted: boolean): Promise<TopicReader> {
    const { options, calls } = this.#services;
    const { transport } = options;
    const start = readCompacted ? 'earliest' : 'latest';
    const request = { readCompacted, deliverUnreadable: true, ...anySchemaOptionFor([this.plan.table.topic.codec]) };
    const open = async (): Promise<TopicReader | undefined> => transport.reader?.(this.topic, start, PREFETCH, request);
    controller.signal.throwIfAborted();
    const reader = await calls.acquire(`opening table ${this.topic}`, open, (late) => late?.close());
    if (reader === undefined) throw new Error(`the ${transport.name} transport has no readers`);
    if (controller.signal.aborted) catchIfPromise(reader.close());
    controller.signal.throwIfAborted();
    readers.push(reader);
    return reader;
  }

  #startFeed({ controller }: Load, reader: TopicReader, apply: TableFeedOptions['apply']): TableFeed {
    const { clock, callTimeoutMs: idleTimeoutMs } = this.#services.options;
    const onFailed = (error: unknown): void => controller.abort(error);
    return new TableFeed({ reader, apply, signal: controller.signal, onFailed, clock, idleTimeoutMs });
  }

  #createStoreFunction({ contents, positions, controller: { signal } }: Load): TableFeedOptions['apply'] {
    const { maxBytes } = this.plan.table;
    // A load applies one message at a time.
    let restoredLength = 0;
    const decodeOrThrow = createTableDecoder(this.plan, {
      ...this.#services,
      signal,
      onRestored: (length) => (restoredLength = length),
    });
    const decode: (message: ReceivedMessage, key: string) => unknown =
      this.#services.restorePayload === undefined ? decodeOrThrow : catchRestoreFailures(decodeOrThrow, this.#services);
    const set = (key: string, value: unknown, message: ReceivedMessage): void => {
      if (this.values === contents && value instanceof UnavailableValue) throw value.error;
      if (contents.isInOtherPartition(key, message)) {
        this.#log.warnOnce(MOVED_KEY_WARNING, { key: this.#services.redact(key) });
      }
      if (value === undefined && isAmbiguousTombstone(this.plan, message)) {
        this.#log.warnOnce(EMPTY_PAYLOAD_WARNING, { key: this.#services.redact(key) });
      }
      contents.set(key, value, message, restoredLength);
      positions.advance(message.id);
      if (this.isCurrent && value instanceof DecodeFailure) {
        this.#log.invalidValue(key, value, contents.invalidKeyCount);
      }
      if (this.values === contents || contents.bytes > maxBytes * LOAD_OVERSHOOT) this.#checkSize(contents);
    };
    return (message) => {
      const key = keyAsString(message.key);
      if (key === undefined || message.unreadable !== undefined) this.#log.skippedMessage(message);
      if (key === undefined) return positions.advance(message.id);
      restoredLength = 0;
      if (message.deliverAtMs !== undefined) this.#log.delayedMessage(message.id, message.deliverAtMs);
      const value = decode(message, key);
      return isPromiseLike(value)
        ? Promise.resolve(value).then((late) => set(key, late, message))
        : set(key, value, message);
    };
  }

  #followThroughReconnects(load: Load, reader: TopicReader, follower: () => TableFeed): void {
    const { controller, contents } = load;
    const { signal } = controller;
    const lost = (topic: string): Error => new PulseworkError('CONNECTION_LOST', `${topic} was disconnected`);
    let disconnectCount = 0;
    watchReconnects(reader, this.#services.options.clock, signal, {
      onPossibleGap: (topic) => controller.abort(lost(topic)),
      // The second pass finds the gaps that arise during a load.
      onOvertaken: () => (this.values === contents ? catchIfPromise(this.#reloadAfterGap(load)) : undefined),
      onDisconnected: (topic) => {
        if (this.values !== contents) return controller.abort(lost(topic));
        disconnectCount += 1;
        this.#markStale();
        this.#beginLag(`is out of date: ${lost(topic).message}`);
      },
      onResumed: () => {
        const count = disconnectCount;
        follower()
          .catchUp()
          .then(
            () => {
              if (!signal.aborted && count === disconnectCount) this.#markCurrent();
            },
            (error: unknown) => controller.abort(error),
          );
      },
    });
  }

  /** Handlers keep running during the delay. Those of a table that is always too slow would otherwise hardly run. */
  async #reloadAfterGap(load: Load): Promise<void> {
    if (load.hasGap) return;
    load.hasGap = true;
    const { controller } = load;
    const { clock } = this.#services.options;
    const delayMs = Math.max(0, this.#nextGapReloadMs - clock.elapsedMs());
    this.#log.overtaken(delayMs);
    this.#beginLag('may have missed deleted messages, and waits for its next load');
    if (delayMs > 0) await sleep(clock, delayMs, controller.signal);
    if (controller.signal.aborted) return;
    this.#nextGapReloadMs = clock.elapsedMs() + MIN_GAP_RELOAD_INTERVAL_MS;
    controller.abort(new Error('the broker deleted messages that it had yet to read'));
  }

  #checkSize({ bytes, restoredBytes }: TableContents): void {
    const { maxBytes } = this.plan.table;
    if (bytes > maxBytes) {
      const remedy = 'raise it, or delete keys and compact the topic';
      throw new PulseworkError('STORE_FULL', `it exceeds "maxBytes" (${maxBytes}); ${remedy}`);
    }
    if (restoredBytes > maxBytes) this.#log.warnOnce(RESTORED_SIZE_WARNING, { maxBytes, bytes, restoredBytes });
    if (isNearlyFull(bytes, maxBytes)) {
      this.#log.warnOnce('table is near its memory limit; raise "maxBytes", or delete keys', { maxBytes });
    }
  }

  #markCurrent(): void {
    this.isCurrent = true;
    if (this.#load?.hasGap !== true) this.#endLag();
    this.#nextLagCheckMs = 0;
    this.#nextCatchUp.resolve();
  }

  #markStale(): void {
    if (this.isCurrent) this.#nextCatchUp = Promise.withResolvers<void>();
    this.isCurrent = false;
  }

  /** Runs only while messages arrive, so an idle table sets no timer. */
  #checkLagIfDue(load: Load, follower: TableFeed): void {
    const { clock } = this.#services.options;
    if (load.hasGap || clock.elapsedMs() < this.#nextLagCheckMs) return;
    const { controller } = load;
    this.#nextLagCheckMs = Infinity;
    this.#beginLag('lags behind its topic; publish fewer updates, or make its codec and validator faster');
    follower.catchUp().then(
      () => {
        if (controller.signal.aborted || !this.isCurrent || load.hasGap) return;
        this.#endLag();
        this.#nextLagCheckMs = clock.elapsedMs() + LAG_CHECK_INTERVAL_MS;
      },
      (error: unknown) => controller.abort(error),
    );
  }

  /** The stall is reported only if it outlasts the registry's grace period. */
  #beginLag(cause: string): void {
    const error = new Error(`table ${this.topic} ${cause}`);
    if (this.#behind !== undefined) return void (this.#behind.stall.error = error);
    const stall = { kind: 'table', topic: this.topic, error } as const;
    const { options, stalls } = this.#services;
    this.#behind = { sinceMs: options.clock.elapsedMs(), stall, end: stalls.stalled(stall) };
  }

  #endLag(): void {
    this.#behind?.end();
    this.#behind = undefined;
  }
}

/** How often the start repeats a load that lost its connection, for example because the topic moved. */
const MAX_INTERRUPTED_FIRST_LOADS = 5;

function isInterruptedLoad(error: Error, failures: number): boolean {
  return error instanceof PulseworkError && error.code === 'CONNECTION_LOST' && failures < MAX_INTERRUPTED_FIRST_LOADS;
}

async function closeReaders(load: Load | undefined): Promise<void> {
  await Promise.all(load?.readers.splice(0).map((reader) => reader.close()) ?? []);
}
