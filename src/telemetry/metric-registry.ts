// Metric values for one meter provider. Runtimes share them, because separate callbacks would overwrite each other's
// series. Counts outlive a runtime, since its last values are often collected after it closes.
import type { Attributes, BatchObservableResult, MeterProvider } from '@opentelemetry/api';
import { VERSION } from '../core/base/version.js';
import { HealthGauges } from './health-gauges.js';
import { createInstruments, type CounterName, type Instruments } from './instruments.js';

export interface CounterValue {
  readonly attributes: Attributes;
  value: number;
}

const registryByProvider = new WeakMap<MeterProvider, MetricRegistry>();

export class MetricRegistry {
  readonly instruments: Instruments;
  readonly healthGauges: HealthGauges;
  readonly #counterValues = new Map<CounterName, Map<Attributes, CounterValue>>();
  readonly #internedAttributes = new Map<string, Attributes>();

  /** Returns the shared instance for `provider`. */
  static forProvider(provider: MeterProvider): MetricRegistry {
    const known = registryByProvider.get(provider);
    if (known !== undefined) return known;
    const registry = new MetricRegistry(provider);
    registryByProvider.set(provider, registry);
    return registry;
  }

  private constructor(provider: MeterProvider) {
    const meter = provider.getMeter('pulsework', VERSION);
    this.instruments = createInstruments(meter);
    const { counters, gauges } = this.instruments;
    // Separate callbacks, so that a failure in one does not lose the other's values.
    meter.addBatchObservableCallback((result) => this.#observeCounters(result), [...counters.values()]);
    this.healthGauges = new HealthGauges(gauges);
    meter.addBatchObservableCallback((result) => this.healthGauges.observe(result), [...gauges.values()]);
  }

  /** Interns attributes, because series are compared by object identity. */
  internAttributes(attributes: Attributes): Attributes {
    const key = JSON.stringify(Object.entries(attributes).sort(([a], [b]) => (a < b ? -1 : 1)));
    const known = this.#internedAttributes.get(key);
    if (known !== undefined) return known;
    const frozen = Object.freeze({ ...attributes });
    this.#internedAttributes.set(key, frozen);
    return frozen;
  }

  /** Returns the shared counter for these attributes. */
  getOrCreateCounterValue(counter: CounterName, attributes: Attributes): CounterValue {
    const interned = this.internAttributes(attributes);
    let tallies = this.#counterValues.get(counter);
    if (tallies === undefined) this.#counterValues.set(counter, (tallies = new Map<Attributes, CounterValue>()));
    let tally = tallies.get(interned);
    if (tally === undefined) tallies.set(interned, (tally = { attributes: interned, value: 0 }));
    return tally;
  }

  #observeCounters(result: BatchObservableResult): void {
    for (const [counter, tallies] of this.#counterValues) {
      const instrument = this.instruments.counters.get(counter);
      if (instrument === undefined) continue;
      for (const { attributes, value } of tallies.values()) result.observe(instrument, value, attributes);
    }
  }
}
