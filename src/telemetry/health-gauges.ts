// Gauges computed from runtime health at collection time, with no cost per message.
import type { Attributes, BatchObservableResult, Observable } from '@opentelemetry/api';
import { exactKindOf, type ExactStallKind } from '../ports/operation-stall-tracker.js';
import type { OutboxHealth, PauseReason, RuntimeView, SubscriptionHealth, TableHealth } from '../ports/runtime-view.js';
import type { GaugeName } from './instruments.js';
import { PAUSE_REASON, STALL_KIND } from './semconv.js';

/** An open runtime and its gauge attributes. The same series must use the same attributes object. */
export interface HealthSource {
  readonly runtime: RuntimeView;
  /** Attributes of the gauges that describe the whole runtime. */
  readonly attributes: Attributes;
  readonly subscriptionAttributesOf: (handler: string, subscription: string) => Attributes;
  /** Attributes of the outbox gauges. */
  readonly outboxAttributesOf: (store: string) => Attributes;
  readonly tableAttributesOf: (topic: string) => Attributes;
}

const PAUSE_REASON_SET: Readonly<Record<PauseReason, true>> = {
  operator: true,
  outage: true,
  'held-full': true,
  'lane-full': true,
  'abandoned-runs': true,
  'broad-failure': true,
};
const PAUSE_REASON_NAMES = Object.keys(PAUSE_REASON_SET) as readonly PauseReason[];

const ZERO_STALL_COUNTS: Readonly<Record<ExactStallKind, number>> = {
  connection: 0,
  publish: 0,
  'unacked-limit': 0,
  'unreadable-entry': 0,
  storage: 0,
  paused: 0,
  'slow-call': 0,
  'missing-release': 0,
  workflow: 0,
  table: 0,
  'stranded-retries': 0,
};

type ObserveGauge = (gauge: GaugeName, value: number, more?: Attributes) => void;

export class HealthGauges {
  readonly #gaugesByName: ReadonlyMap<GaugeName, Observable>;
  readonly #sources = new Set<HealthSource>();
  /** Every series so far, and whether it has reported a backlog. */
  readonly #hasReportedBacklogBySeries = new Map<Attributes, boolean>();
  /** Every outbox series so far. */
  readonly #outboxAttributeSets = new Set<Attributes>();
  /** Every table series so far. */
  readonly #tableAttributeSets = new Set<Attributes>();
  /** The series of every runtime so far. */
  readonly #runtimeAttributeSets = new Set<Attributes>();

  constructor(gaugesByName: ReadonlyMap<GaugeName, Observable>) {
    this.#gaugesByName = gaugesByName;
  }

  addSource(source: HealthSource): void {
    this.#sources.add(source);
  }

  removeSource(source: HealthSource): void {
    this.#sources.delete(source);
  }

  observe(result: BatchObservableResult): void {
    this.#observeSubscriptions(result);
    this.#observeOutboxes(result);
    this.#observeTables(result);
    this.#observeStalls(result);
  }

  /** Every kind is reported, so that an alert ends with a 0. */
  #observeStalls(result: BatchObservableResult): void {
    const instrument = this.#gaugesByName.get('stalls');
    if (instrument === undefined) return;
    for (const { attributes } of this.#sources) this.#runtimeAttributeSets.add(attributes);
    for (const attributes of this.#runtimeAttributeSets) {
      const counts = { ...ZERO_STALL_COUNTS };
      const sources = [...this.#sources].filter((source) => source.attributes === attributes);
      for (const stall of sources.flatMap(({ runtime }) => runtime.stalls())) counts[exactKindOf(stall)] += 1;
      for (const [kind, count] of Object.entries(counts)) {
        result.observe(instrument, count, { ...attributes, [STALL_KIND]: kind });
      }
    }
  }

  /**
   * Subscriptions share a series beyond the cardinality limit, or if runtimes have the same handlers. An unused series
   * reports 0, because the SDK would otherwise export its last value forever.
   */
  #observeSubscriptions(result: BatchObservableResult): void {
    const bySeries = this.#groupHealthByAttributes();
    for (const [attributes, hadBacklog] of this.#hasReportedBacklogBySeries) {
      const observe: ObserveGauge = (gauge, value, more) => {
        const instrument = this.#gaugesByName.get(gauge);
        if (instrument !== undefined) result.observe(instrument, value, more ? { ...attributes, ...more } : attributes);
      };
      const healths = bySeries.get(attributes) ?? [];
      observeSubscriptionGauges(observe, healths);
      if (hadBacklog) observe('backlog', totalBacklog(healths));
    }
  }

  /** An unused outbox series also reports 0. */
  #observeOutboxes(result: BatchObservableResult): void {
    const bySeries = new Map<Attributes, OutboxHealth[]>();
    for (const { runtime, outboxAttributesOf } of this.#sources) {
      const health = runtime.outboxHealth();
      if (health === undefined) continue;
      const attributes = outboxAttributesOf(health.store);
      this.#outboxAttributeSets.add(attributes);
      bySeries.set(attributes, [...(bySeries.get(attributes) ?? []), health]);
    }
    for (const attributes of this.#outboxAttributeSets) {
      const healths = bySeries.get(attributes) ?? [];
      const observe: ObserveGauge = (gauge, value) => {
        const instrument = this.#gaugesByName.get(gauge);
        if (instrument !== undefined) result.observe(instrument, value, attributes);
      };
      observe('outboxLeading', healths.filter(({ role }) => role === 'leading').length);
      observe('outboxWaiting', sum(healths.map(({ waiting }) => waiting)));
      observe('outboxRefused', sum(healths.map(({ refused }) => refused)));
      observe('outboxOldest', maxAgeSeconds(healths.map(({ oldestMs }) => oldestMs)));
    }
  }

  /** An unused table series also reports 0. */
  #observeTables(result: BatchObservableResult): void {
    const copies = [...this.#sources].flatMap(({ runtime, tableAttributesOf }) =>
      runtime.tableHealth().map((health) => ({ health, attributes: tableAttributesOf(health.topic) })),
    );
    for (const { attributes } of copies) this.#tableAttributeSets.add(attributes);
    for (const attributes of this.#tableAttributeSets) {
      const own = copies.filter((copy) => copy.attributes === attributes);
      const observeHighest = (gauge: GaugeName, valueOf: (health: TableHealth) => number): void => {
        const instrument = this.#gaugesByName.get(gauge);
        if (instrument !== undefined) {
          result.observe(instrument, Math.max(0, ...own.map(({ health }) => valueOf(health))), attributes);
        }
      };
      observeHighest('tableKeys', ({ keys }) => keys);
      observeHighest('tableInvalidKeys', ({ invalidKeys }) => invalidKeys);
      observeHighest('tableUtilization', ({ bytes, maxBytes }) => bytes / maxBytes);
      observeHighest('tableLag', ({ lagMs }) => lagMs / 1_000);
    }
  }

  #groupHealthByAttributes(): ReadonlyMap<Attributes, readonly SubscriptionHealth[]> {
    const bySeries = new Map<Attributes, SubscriptionHealth[]>();
    for (const { runtime, subscriptionAttributesOf } of this.#sources) {
      for (const health of runtime.health()) {
        const attributes = subscriptionAttributesOf(health.handler, health.subscription);
        const others = bySeries.get(attributes);
        if (others === undefined) bySeries.set(attributes, [health]);
        else others.push(health);
        this.#hasReportedBacklogBySeries.set(
          attributes,
          (this.#hasReportedBacklogBySeries.get(attributes) ?? false) || health.backlog !== undefined,
        );
      }
    }
    return bySeries;
  }
}

function observeSubscriptionGauges(observe: ObserveGauge, healths: readonly SubscriptionHealth[]): void {
  for (const name of ['running', 'held', 'kept', 'blocked', 'waitingKeys'] as const) {
    observe(name, sum(healths.map((health) => health[name])));
  }
  observe('dependenciesDown', sum(healths.map(({ dependenciesDown }) => dependenciesDown.length)));
  observe('oldestRun', maxAgeSeconds(healths.map(({ oldestRunMs }) => oldestRunMs)));
  observe('oldestWait', maxAgeSeconds(healths.map(({ oldestWaitMs }) => oldestWaitMs)));
  observe('oldestFailure', maxAgeSeconds(healths.map(({ oldestFailureMs }) => oldestFailureMs)));
  observe('degraded', Number(healths.some(({ state }) => state === 'degraded')));
  // Report inactive reasons too, so that an alert ends with a 0.
  for (const reason of PAUSE_REASON_NAMES) {
    const paused = healths.some(({ pausedBy }) => pausedBy.includes(reason));
    observe('paused', Number(paused), { [PAUSE_REASON]: reason });
  }
}

/** Every consumer of a subscription reports its whole backlog, so each subscription counts once. */
function totalBacklog(healths: readonly SubscriptionHealth[]): number {
  const bySubscription = new Map<string, number>();
  for (const { subscription, topics, backlog = 0 } of healths) {
    const key = JSON.stringify([subscription, topics.toSorted()]);
    bySubscription.set(key, Math.max(backlog, bySubscription.get(key) ?? 0));
  }
  return sum([...bySubscription.values()]);
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

function maxAgeSeconds(agesMs: readonly (number | undefined)[]): number {
  return Math.max(0, ...agesMs.map((ageMs) => ageMs ?? 0)) / 1_000;
}
