// Metric series per handler and topic. Attributes are cached, so that counting needs one lookup.
import type { Attributes } from '@opentelemetry/api';
import type { RedeliveryStrategy } from '../core/outcome/settlement.js';
import type { SettlementReport, TransactionCall } from '../ports/telemetry.js';
import type { CounterName } from './instruments.js';
import type { MetricRegistry, CounterValue } from './metric-registry.js';
import * as names from './semconv.js';

/** Limits the number of distinct values of an attribute. */
export class BoundedValues {
  readonly #values = new Set<string>();
  readonly #max: number;
  readonly #overflowValue: string;

  constructor(max: number, overflowValue: string) {
    this.#max = max;
    this.#overflowValue = overflowValue;
  }

  /** Returns `word`, or the overflow value once the limit is reached. */
  valueOrOverflow(value: string): string {
    if (this.#values.has(value)) return value;
    if (this.#values.size >= this.#max) return this.#overflowValue;
    this.#values.add(value);
    return value;
  }
}

/** Counters keyed by one attribute value, such as the outcome. */
class LabelledCounter {
  readonly #registry: MetricRegistry;
  readonly #counter: CounterName;
  readonly #attributes: Attributes;
  readonly #attributesOf: (value: string) => Attributes;
  readonly #byValue = new Map<string | undefined, CounterValue>();

  /** @param by the attribute name, or a function that maps a value to attributes. */
  constructor(
    registry: MetricRegistry,
    counter: CounterName,
    attributes: Attributes,
    by: string | ((value: string) => Attributes),
  ) {
    this.#registry = registry;
    this.#counter = counter;
    this.#attributes = attributes;
    this.#attributesOf = typeof by === 'string' ? (value) => ({ [by]: value }) : by;
  }

  /** @param word undefined omits the attribute. */
  add(value: string | undefined): void {
    let tally = this.#byValue.get(value);
    if (tally === undefined) {
      const more = value === undefined ? undefined : this.#attributesOf(value);
      tally = this.#registry.counterValue(this.#counter, { ...this.#attributes, ...more });
      this.#byValue.set(value, tally);
    }
    tally.value += 1;
  }
}

/** Attributes with and without an error type, each made once. */
class DurationAttributes {
  readonly #attributes: Attributes;
  readonly #attributesByErrorType = new Map<string, Attributes>();

  constructor(attributes: Attributes) {
    this.#attributes = attributes;
  }

  forErrorType(errorType: string | undefined): Attributes {
    if (errorType === undefined) return this.#attributes;
    let attributes = this.#attributesByErrorType.get(errorType);
    if (attributes === undefined) {
      attributes = { ...this.#attributes, [names.ERROR_TYPE]: errorType };
      this.#attributesByErrorType.set(errorType, attributes);
    }
    return attributes;
  }
}

export class RunSeries {
  readonly processAttributes: DurationAttributes;
  readonly ackAttributes: DurationAttributes;
  readonly #consumed: LabelledCounter;
  readonly #attempts: LabelledCounter;
  readonly #outcomes: LabelledCounter;
  readonly #settlements: LabelledCounter;
  readonly #failures: LabelledCounter;
  readonly #transactionCalls: Readonly<Record<TransactionCall, LabelledCounter>>;
  readonly #deadLetters: LabelledCounter;
  readonly #dropped: LabelledCounter;

  /** @param own the handler, topic, subscription and common attributes. */
  constructor(registry: MetricRegistry, own: Attributes) {
    const processing = { ...own, [names.OPERATION_NAME]: 'process' };
    const acknowledge = { ...own, [names.OPERATION_NAME]: 'ack', [names.OPERATION_TYPE]: 'settle' };
    this.processAttributes = new DurationAttributes(processing);
    this.ackAttributes = new DurationAttributes(acknowledge);
    this.#consumed = new LabelledCounter(registry, 'consumed', processing, names.ERROR_TYPE);
    this.#attempts = new LabelledCounter(registry, 'attempts', own, names.ATTEMPT);
    this.#outcomes = new LabelledCounter(registry, 'outcomes', own, names.OUTCOME);
    this.#settlements = new LabelledCounter(registry, 'settlements', own, settlementAttributes);
    this.#failures = new LabelledCounter(registry, 'settlementFailures', own, names.SETTLEMENT_CALL);
    const calls = (call: TransactionCall): LabelledCounter =>
      new LabelledCounter(registry, 'transactionCalls', { ...own, [names.OPERATION_NAME]: call }, names.ERROR_TYPE);
    this.#transactionCalls = { begin: calls('begin'), commit: calls('commit'), abort: calls('abort') };
    this.#deadLetters = new LabelledCounter(registry, 'deadLetters', own, names.DEAD_LETTER_CAUSE);
    this.#dropped = new LabelledCounter(registry, 'dropped', own, '');
  }

  started(attempt: number): void {
    this.#consumed.add(undefined);
    this.#attempts.add(attempt < 5 ? String(attempt) : '5+');
  }

  settled({ outcome, settlement, strategy, cause }: SettlementReport): void {
    this.#outcomes.add(outcome);
    this.#settlements.add(strategy ?? settlement);
    if (settlement === 'dead-letter') this.#deadLetters.add(cause);
  }

  settlementFailed(call: string): void {
    this.#failures.add(call);
  }

  transactionCall(call: TransactionCall, errorType: string | undefined): void {
    this.#transactionCalls[call].add(errorType);
  }

  dropped(): void {
    this.#dropped.add(undefined);
  }
}

/** A strategy name implies the `redeliver` settlement. */
function settlementAttributes(value: string): Attributes {
  return Object.hasOwn(STRATEGIES, value)
    ? { [names.SETTLEMENT]: 'redeliver', [names.STRATEGY]: value }
    : { [names.SETTLEMENT]: value };
}

const STRATEGIES: Readonly<Record<RedeliveryStrategy, true>> = { hold: true, local: true, republish: true };

export class PublishSeries {
  readonly operationAttributes: DurationAttributes;
  readonly #sent: LabelledCounter;

  constructor(registry: MetricRegistry, common: Attributes, topic: string) {
    const sent = { ...common, [names.OPERATION_NAME]: 'send', [names.DESTINATION_NAME]: topic };
    this.operationAttributes = new DurationAttributes({ ...sent, [names.OPERATION_TYPE]: 'send' });
    this.#sent = new LabelledCounter(registry, 'sent', sent, names.ERROR_TYPE);
  }

  sent(errorType: string | undefined): void {
    this.#sent.add(errorType);
  }
}
