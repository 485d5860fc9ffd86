// Describes a handler's ordering guarantee in one sentence.
import type { SubscriptionType } from '../../core/message/subscription-spec.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

export function orderingPromise({ spec, ordering, concurrency, batch, deadLetter, keyBlocks }: HandlerPlan): string {
  if (ordering === 'none') return unordered(spec.type, concurrency, batch !== undefined);
  const lane = ordering === 'key' ? 'key' : 'partition';
  const given = deadLetter === 'publish' ? 'dead-lettered' : 'dropped';
  const end = keyBlocks
    ? `was acknowledged (a permanent failure blocks its ${lane} until you release or skip it)`
    : `was acknowledged or ${given}`;
  const others =
    ordering === 'key' ? 'other keys and messages without a key are not blocked' : 'other partitions are not blocked';
  return `messages of one ${lane} run in publish order: each starts only after the previous one ${end}; ${others}`;
}

function unordered(type: SubscriptionType, concurrency: number, inBatches: boolean): string {
  const [one, many] = inBatches ? ['one batch', ' batches'] : ['one', ''];
  const runs = concurrency === 1 ? `${one} runs at a time` : `up to ${concurrency}${many} run at a time`;
  switch (type) {
    case 'shared':
      return 'none: messages go to any process in any order';
    case 'key-shared':
      return `none: messages of one key go to one process at a time, where ${runs} and later messages overtake a failed one`;
    case 'exclusive':
    case 'failover':
      return `messages start in publish order, ${runs}, and later messages overtake a failed one`;
  }
}
