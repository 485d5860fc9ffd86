// Gives services access to a runtime that is started after them.
import type { Topic } from '../core/message/topic.js';
import type { Clock } from '../ports/clock.js';
import { LateReference } from './base/late-reference.js';
import type { TopicPublisher } from './publish/topic-publisher.js';
import type { Runtime } from './runtime.js';

/**
 * An injectable reference to the runtime. Calls wait until the application has started. Inject it with Inversify or
 * NestJS, or list it in `references` of the config. With `Runtime.start`, pass the runtime to `set`.
 * @example
 * const runtime = new RuntimeRef();
 * const checkout = new Checkout(runtime.publisher(orders));
 * export default defineConfig({ handlers: [Billing], resolve: () => new Billing(checkout), references: [runtime] });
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
