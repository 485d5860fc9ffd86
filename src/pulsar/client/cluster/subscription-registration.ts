// Registers a subscription with a scalable topic. Subscribing to its segments does not: the broker would then give new
// segments no cursor, and delete sealed segments together with their backlog.
//
// Only the admin API registers a subscription permanently. Without it, the client stays a member of the subscription's
// consumer group. That lasts until a minute after the last member disconnects, because ZooKeeper removes an empty group.
import { TransportError, toError } from '../../../core/base/errors.js';
import { minutes, seconds } from '../../../core/base/options.js';
import { Alarm } from '../../../core/base/async/timers.js';
import { withDomain } from '../../../core/message/topic-name.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import type { Connection, ConnectionTarget } from '../network/connection.js';
import { ConnectionPool } from '../network/connection-pool.js';
import { retryTransient } from '../network/retry-transient.js';
import { advertisedHost } from '../network/service-url.js';
import { DEVELOPMENT_SERVER_VERSION } from '../protocol/connection-commands.js';
import { SHARED_CONSUMER_GROUP_MEMBER_NAME } from '../protocol/scalable-commands.js';
import { ClusterInspector } from './cluster-inspector.js';
import {
  describeGuard,
  guardNameOf,
  registerPermanently,
  removeGuard,
  type RegistrationTarget,
} from './permanent-registration.js';
import { fetchScalableStats } from './scalable-stats.js';
import { fetchSegmentLayout } from './segment-layout-watch.js';
import { runOnScalableBroker, connectToBrokerUrl } from './scalable-brokers.js';
import type { SegmentLayoutData } from './segments.js';
import type { WireContext } from './wire-context.js';

const CONSUMER_TYPE_STREAM = 0;
/** Leaves time to join the group instead, before the start of a runtime times out. */
export const ADMIN_API_TIMEOUT_MS = seconds(10);
/** The member belongs to the worker that joined last. The others take it over well within its grace period. */
const REGISTRATION_RENEW_INTERVAL_MS = { afterSuccess: seconds(15), afterFailure: seconds(2) } as const;

/** ZooKeeper removes an empty group in two minutes. A store that has kept it this long keeps the registration too. */
const EMPTY_GROUP_LIMIT_MS = minutes(10);

export class ScalableSubscriptionRegistration {
  readonly #context: WireContext;
  readonly #topic: string;
  readonly #subscription: string;
  #consumerId: number | undefined;
  readonly #renewalFailureStall: OperationStallTracker;
  readonly #closeController = new AbortController();
  readonly #nextRenewal: Alarm;
  /** The broker whose consumer group this client has joined. */
  #joinedController: ConnectionTarget | undefined;
  #groupEmptySinceMs: number | undefined;
  #warning: string | undefined;

  /** @param topic the `topic://` name, or the classic name of a migrated topic. */
  constructor(context: WireContext, topic: string, subscription: string) {
    this.#context = context;
    this.#nextRenewal = new Alarm(context.options.clock, () => void this.renew());
    this.#topic = withDomain('topic', topic);
    this.#subscription = subscription;
    this.#renewalFailureStall = new OperationStallTracker(context.reports, { kind: 'connection', topic, subscription });
  }

  /** Why the registration is not known to be permanent. */
  get warning(): string | undefined {
    return this.#warning;
  }

  /** Whether the broker knows the subscription or its guard already. False without the admin API. */
  subscriptionExists(): Promise<boolean> {
    return this.#withAdminApi(async (inspector, signal) => {
      const { subscriptions } = await fetchScalableStats(inspector, this.#topic, signal);
      return [this.#subscription, guardNameOf(this.#subscription)].some((name) => Object.hasOwn(subscriptions, name));
    }).catch(() => false);
  }

  /** Existing cursors do not move. @throws TransportError */
  async open(): Promise<void> {
    const isPermanent = await retryTransient(() => this.#register(), this.#context.options);
    if (!isPermanent) this.#nextRenewal.set(REGISTRATION_RENEW_INTERVAL_MS.afterSuccess);
  }

  /** Registers in the background, and retries failures. */
  async renew(): Promise<void> {
    try {
      const isPermanent = await this.#register();
      this.#renewalFailureStall.clear();
      if (!isPermanent) this.#nextRenewal.set(REGISTRATION_RENEW_INTERVAL_MS.afterSuccess);
    } catch (error) {
      if (!this.#closeController.signal.aborted) this.#renewalFailureStall.set(toError(error));
      this.#nextRenewal.set(REGISTRATION_RENEW_INTERVAL_MS.afterFailure);
    }
  }

  /** Does not leave the group, because other workers rely on its only member. */
  close(): void {
    this.#closeController.abort();
    this.#nextRenewal.close();
    this.#renewalFailureStall.clear();
  }

  /** Returns whether the registration is permanent. */
  async #register(): Promise<boolean> {
    const warning = await this.#withAdminApi((inspector, signal) =>
      this.#registerWithAdminApi(inspector, signal),
    ).catch((error: unknown) => this.#registerWithConsumerGroup(toError(error)));
    if (warning !== undefined && warning !== this.#warning) this.#context.options.logger?.warn(warning);
    this.#warning = warning;
    return warning === undefined;
  }

  /** Returns a warning unless the registration is permanent. */
  async #registerWithAdminApi(inspector: ClusterInspector, signal: AbortSignal): Promise<string | undefined> {
    const result = await registerPermanently(inspector, this.#target, signal);
    if (result === 'permanent') return undefined;
    const nowMs = this.#context.options.clock.elapsedMs();
    this.#groupEmptySinceMs = result === 'group-empty' ? (this.#groupEmptySinceMs ?? nowMs) : undefined;
    if (nowMs - (this.#groupEmptySinceMs ?? nowMs) >= EMPTY_GROUP_LIMIT_MS) {
      await removeGuard(inspector, this.#target, signal);
      return undefined;
    }
    await this.#leaveConsumerGroup();
    return describeGuard(this.#target);
  }

  /** Returns a warning unless the registration is permanent. */
  async #registerWithConsumerGroup(adminProblem: Error): Promise<string | undefined> {
    if (this.#closeController.signal.aborted) return undefined;
    this.#groupEmptySinceMs = undefined;
    const controller = await this.#joinConsumerGroup();
    if (controller.serverVersion === DEVELOPMENT_SERVER_VERSION) return undefined;
    const text = `${this.#description} is registered only while a worker runs, because ${adminProblem.message}`;
    return `${text}; unless it was provisioned first, a split or merge can delete its backlog while all workers are stopped`;
  }

  /** @throws an error that says why the admin API cannot be used. */
  async #withAdminApi<T>(work: (inspector: ClusterInspector, signal: AbortSignal) => Promise<T>): Promise<T> {
    const inspector = new ClusterInspector(this.#context);
    if (inspector.adminUrl === undefined) throw new Error('"adminUrl" (PULSAR_ADMIN_URL) is not set');
    const timeout = new AbortController();
    const timer = this.#context.options.clock.setTimer(ADMIN_API_TIMEOUT_MS, () => timeout.abort());
    try {
      const signal = AbortSignal.any([timeout.signal, this.#closeController.signal, this.#context.pool.closed]);
      return await work(inspector, signal);
    } catch (error) {
      throw new Error(`the admin API failed (${timeout.signal.aborted ? 'timeout' : toError(error).message})`, {
        cause: error,
      });
    } finally {
      timer.cancel();
    }
  }

  async #joinConsumerGroup(): Promise<Connection> {
    const topic = this.#topic;
    const layout = await fetchSegmentLayout(this.#context, topic);
    if (layout === undefined) {
      throw new TransportError('TOPIC_NOT_FOUND', `${this.#description}: the topic was deleted`, { retriable: false });
    }
    const controller = await runOnScalableBroker(this.#context, topic, (broker) =>
      this.#connectToControllerBroker(layout, broker),
    );
    this.#joinedController = controller.target;
    await this.#attachMember(controller);
    return controller;
  }

  /**
   * Moves the member to a connection of its own and closes that, so that the member expires. After the command for leaving
   * a group, the statistics would show the empty node as a permanent record.
   */
  async #leaveConsumerGroup(): Promise<void> {
    const controller = this.#joinedController;
    if (controller === undefined) return;
    const pool = new ConnectionPool(this.#context.options);
    try {
      await this.#attachMember(await pool.to(controller.physical, controller.proxyToBroker));
      this.#joinedController = undefined;
    } catch (error) {
      const { options, reports } = this.#context;
      options.logger?.debug(`cannot leave the consumer group of ${this.#topic}: ${reports.messageOf(error)}`);
    } finally {
      await pool.close();
    }
  }

  async #attachMember(controller: Connection): Promise<void> {
    const member = {
      consumerId: (this.#consumerId ??= this.#context.nextId()),
      consumerName: SHARED_CONSUMER_GROUP_MEMBER_NAME,
      consumerType: CONSUMER_TYPE_STREAM,
    };
    await controller.request('SCALABLE_TOPIC_SUBSCRIBE', { ...this.#target, ...member }, this.#description);
  }

  get #target(): RegistrationTarget {
    return { topic: this.#topic, subscription: this.#subscription };
  }

  get #description(): string {
    return `subscription "${this.#subscription}" on ${this.#topic}`;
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
