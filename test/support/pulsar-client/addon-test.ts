// `test` with the real `pulsar-client` as the fixture `module`. Without the addon such a test is skipped, unless
// PULSEWORK_PULSAR_CLIENT is set: then it fails.
import { test as base } from '../servers/real-pulsar/integration-test.js';
import { loadAddon, type Addon } from './addon.js';

export const test = base.extend<{ readonly module: Addon }>({
  module: async ({ skip }, use) => {
    let module: Addon;
    try {
      module = loadAddon();
    } catch (error) {
      if (process.env['PULSEWORK_PULSAR_CLIENT'] !== undefined) throw error;
      return skip('the pulsar-client addon is not built: run eval "$(scripts/build-pulsar-addon.sh)"');
    }
    await use(module);
  },
});
