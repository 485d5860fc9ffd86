// Asks a transport whether it can apply producer and consumer options.
import type { ConsumerOptions } from '../../core/message/consumer-options.js';
import type { ProducerOptions } from '../../core/message/producer-options.js';
import type { Transport } from '../../ports/transport.js';

export type TransportOptionSupport = Pick<Transport, 'name' | 'unsupportedOptions'>;

/** Every transport accepts these. */
const ALWAYS_SUPPORTED_OPTIONS: readonly string[] = ['producerName', 'consumerName', 'chunking'];

/** One sentence for each option that the transport cannot apply. */
export function describeUnsupportedOptions(
  transport: TransportOptionSupport,
  options: ProducerOptions & ConsumerOptions = {},
): readonly string[] {
  if (transport.unsupportedOptions !== undefined) return transport.unsupportedOptions(options);
  return Object.entries(options)
    .filter(([name, value]) => value !== undefined && value !== false && !ALWAYS_SUPPORTED_OPTIONS.includes(name))
    .map(([name]) => `the ${transport.name} transport does not support "${name}"; remove it or use pulsework/wire`);
}
