// The types that released programs read stay as they were. Only the types that programs pass in are wider.
import {
  defineHandler,
  success,
  type BatchHandlerDefinitionOptions,
  type HandlerClassDefinition,
  type HandlerDefinition,
  type HandlerDefinitionOptions,
  type HandlerMethod,
  type HandlerOptions,
  type StallHealth,
  type SubscriptionType,
} from 'pulsework';
import { Handler, Subscribe, type HandlerClassDefaults, type SubscribeOptions } from 'pulsework/decorators';
import type { WorkflowTrigger } from 'pulsework/workflow';
import { expectTypeOf } from 'vitest';

type Released = SubscriptionType | undefined;

expectTypeOf<SubscriptionType>().toEqualTypeOf<'exclusive' | 'failover' | 'shared' | 'key-shared'>();
expectTypeOf<HandlerOptions['type']>().toEqualTypeOf<Released>();
expectTypeOf<HandlerDefinition['options']['type']>().toEqualTypeOf<Released>();
expectTypeOf<HandlerDefinitionOptions<string, unknown>['type']>().toEqualTypeOf<Released>();
expectTypeOf<BatchHandlerDefinitionOptions<string, unknown>['type']>().toEqualTypeOf<Released>();
expectTypeOf<HandlerMethod['options']['type']>().toEqualTypeOf<Released>();
expectTypeOf<NonNullable<HandlerClassDefinition['defaults']>['type']>().toEqualTypeOf<Released>();
expectTypeOf<HandlerClassDefaults['type']>().toEqualTypeOf<Released>();
expectTypeOf<SubscribeOptions['type']>().toEqualTypeOf<Released>();
expectTypeOf<StallHealth['kind']>().toEqualTypeOf<
  'connection' | 'publish' | 'unacked-limit' | 'unreadable-entry' | 'storage' | 'paused' | 'slow-call'
>();
expectTypeOf<WorkflowTrigger['kind']>().toEqualTypeOf<'start' | 'signal'>();

const named = { name: 'evict', source: 'changes', subscription: 'cache' };
const broadcast: HandlerOptions<'broadcast'> = { type: 'broadcast' };

defineHandler({ ...named, ...broadcast, handle: () => success() });
defineHandler({ ...named, type: 'broadcast', batch: { maxMessages: 2 }, handle: (all) => all.map(() => success()) });
defineHandler({ ...named, type: 'broadcast', when: { type: 'paid' }, handle: () => success() });
// @ts-expect-error -- an unknown type
defineHandler({ ...named, type: 'multicast', handle: () => success() });

@Handler({ subscription: 'cache', type: 'broadcast' })
export class Cache {
  @Subscribe('changes', { type: 'broadcast' })
  @Subscribe('changes', { type: 'broadcast', batch: { maxMessages: 2 } })
  @Subscribe('changes', { type: 'broadcast', when: { type: 'paid' } })
  evict() {
    return success();
  }
}
