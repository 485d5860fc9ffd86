// Runs the `onCreate` hooks of plugins for new messages and workflow starts.
import { catchIfPromise, describeValue } from '../../core/base/errors.js';
import { withoutUndefined } from '../../core/base/options.js';
import { copyProperties, isValidProperties, type MessageProperties } from '../../core/message/properties.js';
import type { Creation, Plugin } from '../../ports/plugin.js';
import { isPromiseLike } from './payload.js';

interface Event {
  readonly kind: string;
  readonly attributes?: MessageProperties | undefined;
}

/** Every method throws the error of a hook. */
export class CreationHooks {
  readonly #plugins: readonly Plugin[];

  private constructor(plugins: readonly Plugin[]) {
    this.#plugins = plugins;
  }

  /** Returns undefined if no plugin has the hook. */
  static of(plugins: readonly Plugin[]): CreationHooks | undefined {
    const hooked = plugins.filter((plugin) => plugin.onCreate !== undefined);
    return hooked.length === 0 ? undefined : new CreationHooks(hooked);
  }

  /** Returns the hooks of `first`, followed by those of the plugins that it lacks. */
  after(first: CreationHooks | undefined): CreationHooks {
    if (first === undefined) return this;
    const others = this.#plugins.filter(({ name }) => !first.#plugins.some((plugin) => plugin.name === name));
    return new CreationHooks([...first.#plugins, ...others]);
  }

  /** Returns the properties of a message for the topic `name`, including those that the hooks add. */
  applyToMessage(
    name: string,
    given: MessageProperties | undefined,
    parentProperties?: MessageProperties,
  ): MessageProperties {
    return this.#run({ kind: 'message', name, properties: given ?? {}, parentProperties });
  }

  /** Adds search attributes to a start. Returns other events unchanged, and leaves invalid ones to validation. */
  applyToEvent<E extends Event>(name: string, event: E, parentProperties?: MessageProperties): E {
    const { kind, attributes: properties = {} } = event;
    if (kind !== 'start' || !isValidProperties(properties)) return event;
    return { ...event, attributes: { ...this.#run({ kind: 'workflow', name, properties, parentProperties }) } };
  }

  #run(creation: Creation): MessageProperties {
    let { properties } = creation;
    for (const plugin of this.#plugins) {
      const result: unknown = plugin.onCreate?.({
        ...creation,
        properties: copyProperties(properties),
        parentProperties: creation.parentProperties && copyProperties(creation.parentProperties),
      });
      properties = { ...toAddedProperties(plugin, result), ...properties };
    }
    return properties;
  }
}

/** @throws TypeError unless the hook returned a string map or nothing. */
export function toAddedProperties({ name }: Plugin, result: unknown): MessageProperties | undefined {
  if (result === undefined) return undefined;
  const subject = `plugin ${JSON.stringify(name)}: onCreate`;
  if (isPromiseLike(result)) {
    catchIfPromise(result);
    throw new TypeError(`${subject} must be synchronous; do asynchronous work in aroundPublish`);
  }
  const isMap = typeof result === 'object' && result !== null && !(Symbol.iterator in result);
  const added = isMap ? withoutUndefined(result) : result;
  if (isValidProperties(added)) return added;
  throw new TypeError(`${subject} must return an object with string values, got ${describeValue(result)}`);
}
