// A subscription on the official client. Each topic or partition has its own consumer, so that its connection can be
// checked. Messages are requested only while a `receive` is waiting.
import { toError } from '../../core/base/errors.js';
import { sleep } from '../../core/base/async/waits.js';
import { PollingLoop } from '../../core/base/async/timers.js';
import { CheckScheduler } from '../../core/client/check-scheduler.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { SubscriptionSpec } from '../../core/message/subscription-spec.js';
import type { SubscriptionState } from '../../ports/transport.js';
import { MultiTopicSubscription } from '../shared/subscriptions/multi-topic-subscription.js';
import type { ChannelFlow } from '../shared/subscriptions/topic-channel.js';
import { ConsumerLink, type ConsumerLinkOwner } from './consumer-link.js';
import { closeAll, openAllOrNone } from './open-close-all.js';
import { PARTITION_CHECK_INTERVAL_MS, type OfficialConnection } from './official-connection.js';
import { notSupportedError } from './official-errors.js';
import { STALL_CHECK_INTERVAL_MS, BrokerLivenessCheck } from './broker-liveness-check.js';
import { MAX_INT32 } from './pulsar-options.js';

/** The connection polling interval. The client waits about 100 ms to reconnect, so no disconnect is missed. */
export const CONNECTION_POLL_INTERVAL_MS = 25;

/** Many polling intervals, for a machine that is busy after a freeze. */
const DISCONNECT_DETECTION_MS = 1_000;

/** The client's queue has no byte limit, and the default for a batch handler would be thousands of messages. */
const MAX_DEFAULT_PREFETCH = 100;

export class PulsarSubscription extends MultiTopicSubscription {
  /** Keyed by the full name of the topic or partition. */
  protected readonly channels = new Map<string, ConsumerLink>();
  protected readonly flow: ChannelFlow = {
    setPaused: (paused) => {
      // Prefetched messages stay in the client's queue.
      this.#paused = paused;
      this.#requestMessages();
    },
    grantPermitsToAll: () => this.#requestMessages(),
    onReceiveWaiting: () => this.#requestMessages(),
  };
  readonly #linkOwner: ConsumerLinkOwner = {
    onMessage: (message) => this.#onMessage(message),
    onStateChanged: (state) => this.onStateChanged(state),
    onReceiveFailed: (error) => this.queue.rejectWaiter(error),
  };
  readonly #spec: SubscriptionSpec;
  readonly #addonConnection: OfficialConnection;
  readonly #brokerLivenessCheck: BrokerLivenessCheck;
  readonly #onClosed: (closed: PulsarSubscription) => void;
  #periodicChecks: readonly { close(): void }[] = [];
  #hasWarnedAboutMissingKey = false;
  #paused = false;

  private constructor(
    spec: SubscriptionSpec,
    addonConnection: OfficialConnection,
    onClosed: (closed: PulsarSubscription) => void,
  ) {
    super(spec);
    this.#spec = spec;
    this.#addonConnection = addonConnection;
    this.#brokerLivenessCheck = new BrokerLivenessCheck(addonConnection, spec);
    this.#onClosed = onClosed;
  }

  /**
   * Subscribes to all topics or to none.
   * @param forget called once on close.
   * @throws TransportError
   */
  static async open(
    official: OfficialConnection,
    spec: SubscriptionSpec,
    forget: (closed: PulsarSubscription) => void,
  ): Promise<PulsarSubscription> {
    if (spec.prefetch < 1) {
      const text = `subscription "${spec.subscription}" has a prefetch of 0: with it "pulsar-client" never delivers the rest of a producer batch; use 1 or more`;
      throw notSupportedError(text);
    }
    const subscription = new PulsarSubscription(spec, official, forget);
    await subscription.#openMissingConsumers(spec, (topic) => official.partitionsOf(topic));
    subscription.#startPeriodicChecks();
    return subscription;
  }

  /** A consumer cannot ask its broker, so the client's own thread gets time to read from its sockets. @internal */
  async confirmConnections(): Promise<void> {
    await sleep(this.#addonConnection.options.clock, DISCONNECT_DETECTION_MS);
  }

  protected async release(): Promise<void> {
    for (const check of this.#periodicChecks) check.close();
    this.#brokerLivenessCheck.close();
    await closeAll(this.channels.values()).finally(() => this.#onClosed(this));
  }

  protected override onStateChanged(state: SubscriptionState): void {
    super.onStateChanged(state);
    // The link may have no request pending, for example behind an unreadable entry.
    if (state.state === 'lost') this.#requestMessages();
  }

  #onMessage(message: ReceivedMessage): void {
    this.#brokerLivenessCheck.recordMessageReceived();
    if (message.key === undefined && message.orderingKey === undefined) this.#warnAboutMissingKey(message);
    this.channelOwner.onMessages([message]);
  }

  /** Opens a consumer on every topic or partition that has none yet. */
  async #openMissingConsumers(
    spec: SubscriptionSpec,
    partitionsOf: (topic: string) => Promise<readonly string[]>,
  ): Promise<void> {
    const official = this.#addonConnection;
    const topics = new Set((await Promise.all(spec.topics.map(partitionsOf))).flat());
    const prefetch = spec.adaptivePrefetch === true ? Math.min(spec.prefetch, MAX_DEFAULT_PREFETCH) : spec.prefetch;
    const queueSize = Math.min(Math.max(1, Math.floor(prefetch / topics.size)), MAX_INT32);
    const added = [...topics.difference(this.channels)];
    const links = await openAllOrNone(
      added.map((topic) => ConsumerLink.open(topic, spec, queueSize, { official, owner: this.#linkOwner })),
    );
    if (this.isClosed) return closeAll(links);
    for (const link of links) {
      this.channels.set(link.topic, link);
      this.onStateChanged(link.state);
    }
    this.#requestMessages();
  }

  async #connectNewPartitions(): Promise<void> {
    this.#brokerLivenessCheck.probeIfIdle();
    try {
      // Producers may have found a new partition first.
      await this.#openMissingConsumers({ ...this.#spec, initialPosition: 'earliest' }, (topic) =>
        this.#addonConnection.checkPartitionsOf(topic),
      );
    } catch (error) {
      const fields = { subscription: this.#spec.subscription, error: toError(error) };
      if (!this.isClosed) this.#addonConnection.reporter.logger.warn('checking for new partitions failed', fields);
    }
  }

  /** The addon cuts a key at its first zero byte, so a key that starts with one cannot be told from a missing key. */
  #warnAboutMissingKey({ id }: ReceivedMessage): void {
    const { type, isUnordered = false, mayLackKeys = false } = this.#spec;
    if (this.#hasWarnedAboutMissingKey || type !== 'key-shared' || isUnordered || mayLackKeys) return;
    this.#hasWarnedAboutMissingKey = true;
    this.#addonConnection.reporter.logger.warn(
      'a message arrived without a key and is not ordered; pulsar-client cannot read binary ordering keys, so use pulsework/wire if the producer sets them',
      { topic: id.topic, subscription: this.#spec.subscription },
    );
  }

  #requestMessages(): void {
    if (this.#paused || !this.queue.hasWaiter) return;
    for (const link of this.channels.values()) link.requestMessage();
  }

  #startPeriodicChecks(): void {
    if (this.isClosed) return;
    const { clock } = this.#addonConnection.options;
    const loops = [
      new PollingLoop(clock, CONNECTION_POLL_INTERVAL_MS, () => this.channels.forEach((link) => link.pollConnection())),
      new PollingLoop(clock, STALL_CHECK_INTERVAL_MS, () => this.#checkForStalls()),
    ];
    const partitionChecks = CheckScheduler.of(clock).add({
      subject: { client: this.#addonConnection, name: 'partitions' },
      minPauseMs: PARTITION_CHECK_INTERVAL_MS,
      run: () => this.#connectNewPartitions().then(() => 'unchanged'),
    });
    this.#periodicChecks = [...loops, partitionChecks];
    for (const loop of loops) loop.start();
    partitionChecks.wake();
  }

  #checkForStalls(): void {
    const links = [...this.channels.values()];
    for (const link of links) link.reportStalls();
    this.#brokerLivenessCheck.check(
      links.some(({ state }) => state.state === 'lost'),
      links.some(({ holdsMessages }) => holdsMessages),
    );
  }
}
