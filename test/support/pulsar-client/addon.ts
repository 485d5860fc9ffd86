// Loads the real `pulsar-client`: the build that PULSEWORK_PULSAR_CLIENT names, or else the installed package.
import { createRequire } from 'node:module';
import type * as PulsarClient from 'pulsar-client';

export type Addon = typeof PulsarClient;

export function loadAddon(): Addon {
  return createRequire(import.meta.url)(process.env['PULSEWORK_PULSAR_CLIENT'] ?? 'pulsar-client') as Addon;
}
