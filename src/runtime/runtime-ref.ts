// Gives services access to a runtime that is started after them.
import type { Topic } from '../core/message/topic.js';
import type { Clock } from '../ports/clock.js';
import { LateReference } from './base/late-reference.js';
import type { TopicPublisher } from './publish/topic-publisher.js';
import type { Runtime } from './runtime.js';

/**
 * An injectable reference to the runtime. Calls wait until `set` is called.
 * @example
 * const ref = new RuntimeRef();
 * const checkout = new Checkout(ref.publisher(orders));
 * ref.set(await Runtime.start({ transport, handlers: [Billing], resolve: () => new Billing(checkout) }));
 */
export class RuntimeRef extends LateReference<Runtime> {
  constructor(options: { readonly clock?: Clock | undefined } = {}) {
    super('RuntimeRef', options.clock);
  }

  /** Like `runtime.publisher`, but available before startup. */
  publisher<In>(topic: Topic<In>): TopicPublisher<In> {
    return { publish: async (payload, options) => (await this.get()).publisher(topic).publish(payload, options) };
  }
}
