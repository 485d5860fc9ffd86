// Reads the settings that change test results from the broker, because their defaults differ between Pulsar versions.
import type { BrokerBehaviour } from '../../../../src/testing/conformance/transport/conformance-harness.js';
import type { PulsarAdmin } from './pulsar-admin.js';

export async function brokerBehaviour(admin: PulsarAdmin): Promise<BrokerBehaviour> {
  const settings = (await admin.call('GET', '/brokers/configuration/runtime')) as Readonly<Record<string, unknown>>;
  const isOn = (name: string): boolean => String(settings[name]) === 'true';
  const tickMs = Number(settings['delayedDeliveryTickTimeMillis']);
  return {
    batchIndexAck: isOn('acknowledgmentAtBatchIndexLevelEnabled'),
    earlyDeliveryMs: isOn('isDelayedDeliveryDeliverAtTimeStrict') ? 0 : tickMs,
    rewindsOnAbort: true,
  };
}
