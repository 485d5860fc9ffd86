// Entry point `pulsework/pulsar`: the official client, `pulsar-client`, an optional peer that is loaded when first used.
export { PulsarTransport, pulsar } from './pulsar/official/pulsar-transport.js';
export type {
  PulsarAuthentication,
  PulsarCompression,
  PulsarOptions,
  PulsarTlsOptions,
} from './pulsar/official/pulsar-options.js';
export type { OfficialClient, OfficialModule } from './pulsar/official/official-client.js';
