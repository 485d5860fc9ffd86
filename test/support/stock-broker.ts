import type { EmbeddedBrokerOptions } from '../../src/embedded.js';

/** Options that make the embedded broker behave like Pulsar 4.0 with its default settings. */
export const STOCK_BROKER = {
  batchIndexAck: false,
  delayedDeliveryStrict: false,
  delayedDeliveryTickMs: 1_000,
} as const satisfies Partial<EmbeddedBrokerOptions>;
