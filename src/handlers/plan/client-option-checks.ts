// Validates a handler's consumer options and the producer options of the topics it publishes to.
import type { OptionChecker } from '../../core/base/options.js';
import { CONSUMER_OPTION_NAMES, checkConsumerFields } from '../../core/message/consumer-options.js';
import { isTopic } from '../../core/message/topic.js';
import { describeUnsupportedOptions, type TransportOptionSupport } from '../base/client-options.js';

export function checkClientOptions(
  { consumer, type, publishes }: { readonly consumer?: unknown; readonly type?: unknown; readonly publishes?: unknown },
  transport: TransportOptionSupport,
  check: OptionChecker,
): void {
  if (consumer !== undefined && check.object('consumer', consumer, '{ priorityLevel: 1 }')) {
    const before = check.problems.length;
    check.unknownOptions(consumer, CONSUMER_OPTION_NAMES, 'consumer.');
    checkConsumerFields(consumer, type, check, 'consumer.');
    if (check.problems.length === before) {
      for (const problem of describeUnsupportedOptions(transport, consumer)) check.problem(problem);
    }
  }
  for (const { name, producer } of Array.isArray(publishes) ? publishes.filter(isTopic) : []) {
    for (const problem of describeUnsupportedOptions(transport, producer)) check.problem(`topic "${name}": ${problem}`);
  }
}
