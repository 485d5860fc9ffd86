// The producer and consumer options that scalable topics (`topic://`) do not support.
import type { OptionChecker } from '../base/options.js';
import type { ConsumerOptions } from './consumer-options.js';
import type { ProducerOptions } from './producer-options.js';

export function checkScalableProducer(
  { keyHash = 'murmur3', accessMode = 'shared' }: Pick<ProducerOptions, 'keyHash' | 'accessMode'>,
  check: OptionChecker,
): void {
  if (keyHash !== 'murmur3') check.problem('a scalable topic routes keys by its own hash; remove "keyHash"');
  if (accessMode !== 'shared') {
    check.problem('exclusive access to a scalable topic would end at each split or merge; remove "accessMode"');
  }
}

export function checkScalableConsumer(options: ConsumerOptions, check: OptionChecker): void {
  for (const name of ['readCompacted', 'replicateSubscriptionState'] as const) {
    if (options[name] === true) {
      check.problem(`"${name}" is not supported on a scalable topic; remove it, or use a "persistent://" topic`);
    }
  }
}
