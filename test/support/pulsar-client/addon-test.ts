// `test` with the real `pulsar-client` as the fixture `module`. Without the addon such a test is skipped, unless
// PULSEWORK_PULSAR_CLIENT is set: then it fails.
import { keepFirstClientAlive } from '../../../src/pulsar/official/retained-objects.js';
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
    // Some tests create their own client. If it were the first of the process, the addon would stop logging once it is freed.
    keepFirstClientAlive(
      module,
      () => new module.Client({ serviceUrl: 'pulsar://127.0.0.1:6650', logLevel: module.LogLevel.WARN }),
    );
    await use(module);
  },
});
