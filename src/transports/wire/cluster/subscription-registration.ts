// Registers a subscription with a scalable topic. Subscribing to its segments does not: the broker would then give new
// segments no cursor, and delete sealed segments together with their backlog.
//
// Only the admin API registers a subscription permanently. Without it, the client stays a member of the subscription's
// consumer group. That lasts until a minute after the last member disconnects, because ZooKeeper removes an empty group.
import { TransportError, toError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { withDomain } from '../../../core/message/topic-name.js';
import type { Timer } from '../../../ports/clock.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import { toTopicUrlPath } from '../network/broker-http.js';
import type { Connection } from '../network/connection.js';
import { retryTransient } from '../network/retry-transient.js';
import { advertisedHost } from '../network/service-url.js';
import { DEVELOPMENT_SERVER_VERSION } from '../protocol/connection-commands.js';
import { SHARED_CONSUMER_GROUP_MEMBER_NAME } from '../protocol/scalable-commands.js';
import { ClusterInspector } from './cluster-inspector.js';
import { fetchSegmentLayout } from './segment-layout-watch.js';
import { runOnScalableBroker, connectToBrokerUrl } from './scalable-brokers.js';
import type { SegmentLayoutData } from './segments.js';
import type { WireContext } from './wire-context.js';

const CONSUMER_TYPE_STREAM = 0;
/** Leaves time to join the group instead, before the start of a runtime times out. */
export const ADMIN_API_TIMEOUT_MS = seconds(10);
/** The member belongs to the worker that joined last. The others take it over well within its grace period. */
const REGISTRATION_RENEW_INTERVAL_MS = { afterSuccess: seconds(15), afterFailure: seconds(2) } as const;

/** The admin resource that registers a subscription. */
export function subscriptionAdminPath(topic: string, subscription: string): string {
  return `${toTopicUrlPath(withDomain('topic', topic))}/subscriptions/${encodeURIComponent(subscription)}?type=QUEUE`;
}

export class ScalableSubscriptionRegistration {
  readonly #context: WireContext;
  readonly #topic: string;
  readonly #subscription: string;
  #consumerId: number | undefined;
  readonly #renewalFailureStall: OperationStallTracker;
  readonly #closeController = new AbortController();
  #renewalTimer: Timer | undefined;
  #hasWarnedNotPermanent = false;

  /** @param topic the `topic://` name, or the classic name of a migrated topic. */
  constructor(context: WireContext, topic: string, subscription: string) {
    this.#context = context;
    this.#topic = withDomain('topic', topic);
    this.#subscription = subscription;
    this.#renewalFailureStall = new OperationStallTracker(context.reports, { kind: 'connection', topic, subscription });
  }

  /** Existing cursors do not move. @throws TransportError */
  async open(): Promise<void> {
    const isPermanent = await retryTransient(() => this.#register(), this.#context.options);
    if (!isPermanent) this.#scheduleRenewal(REGISTRATION_RENEW_INTERVAL_MS.afterSuccess);
  }

  /** Registers in the background, and retries failures. */
  async renew(): Promise<void> {
    try {
      const isPermanent = await this.#register();
      this.#renewalFailureStall.clear();
      if (!isPermanent) this.#scheduleRenewal(REGISTRATION_RENEW_INTERVAL_MS.afterSuccess);
    } catch (error) {
      if (!this.#closeController.signal.aborted) this.#renewalFailureStall.set(toError(error));
      this.#scheduleRenewal(REGISTRATION_RENEW_INTERVAL_MS.afterFailure);
    }
  }

  /** Does not leave the group, because other workers rely on its only member. */
  close(): void {
    this.#closeController.abort();
    this.#renewalTimer?.cancel();
    this.#renewalFailureStall.clear();
  }

  #scheduleRenewal(waitMs: number): void {
    this.#renewalTimer?.cancel();
    if (!this.#closeController.signal.aborted)
      this.#renewalTimer = this.#context.options.clock.setTimer(waitMs, () => void this.renew());
  }

  /** Returns whether the registration is permanent. */
  async #register(): Promise<boolean> {
    const adminProblem = await this.#registerWithAdminApi();
    if (adminProblem === undefined) return true;
    const controller = await this.#joinConsumerGroup();
    if (controller.serverVersion === DEVELOPMENT_SERVER_VERSION) return true;
    if (!this.#hasWarnedNotPermanent) {
      const risk = 'the broker can delete the backlog of a sealed segment while all workers are stopped';
      const text = `subscription "${this.#subscription}" on ${this.#topic} is registered only while a worker runs, because ${adminProblem}`;
      this.#context.options.logger?.warn(`${text}; unless "pulsework provision" has registered it, ${risk}`);
    }
    this.#hasWarnedNotPermanent = true;
    return false;
  }

  /** Returns why that failed, or undefined. */
  async #registerWithAdminApi(): Promise<string | undefined> {
    const inspector = new ClusterInspector(this.#context);
    if (inspector.adminUrl === undefined) return '"adminUrl" (PULSAR_ADMIN_URL) is not set';
    const timeout = new AbortController();
    const timer = this.#context.options.clock.setTimer(ADMIN_API_TIMEOUT_MS, () => timeout.abort());
    try {
      const signal = AbortSignal.any([timeout.signal, this.#closeController.signal]);
      await inspector.adminRequest(subscriptionAdminPath(this.#topic, this.#subscription), signal, { method: 'PUT' });
      return undefined;
    } catch (error) {
      return `the admin API failed (${timeout.signal.aborted ? 'timeout' : toError(error).message})`;
    } finally {
      timer.cancel();
    }
  }

  async #joinConsumerGroup(): Promise<Connection> {
    const topic = this.#topic;
    const about = `subscription "${this.#subscription}" on ${topic}`;
    const layout = await fetchSegmentLayout(this.#context, topic);
    if (layout === undefined)
      throw new TransportError('TOPIC_NOT_FOUND', `${about}: the topic was deleted`, { retriable: false });
    const controller = await runOnScalableBroker(this.#context, topic, (broker) =>
      this.#connectToControllerBroker(layout, broker),
    );
    this.#consumerId ??= this.#context.nextId();
    const member = {
      consumerId: this.#consumerId,
      consumerName: SHARED_CONSUMER_GROUP_MEMBER_NAME,
      consumerType: CONSUMER_TYPE_STREAM,
    };
    await controller.request('SCALABLE_TOPIC_SUBSCRIBE', { topic, subscription: this.#subscription, ...member }, about);
    return controller;
  }

  /** Without a controller, the broker that receives the request takes that role. */
  async #connectToControllerBroker(layout: SegmentLayoutData, broker: Connection): Promise<Connection> {
    const urls = { plain: layout.controllerBrokerUrl, tls: layout.controllerBrokerUrlTls };
    const host = advertisedHost(urls, this.#context.options.serviceUrl.tls);
    if (host !== undefined) return connectToBrokerUrl(this.#context, broker, host);
    const plain = advertisedHost(urls, false);
    if (plain === undefined) return broker;
    // Pulsar 5.0.1 omits the TLS address. The brokers of a cluster usually have the same TLS port.
    const { physical, proxyToBroker } = broker.target;
    const port = proxyToBroker === undefined ? physical.port : Number(proxyToBroker.split(':').at(-1));
    return connectToBrokerUrl(this.#context, broker, { host: plain.host, port });
  }
}
