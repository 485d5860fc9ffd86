// Collects every place where decorators declare options for a handler method, including those that no longer apply.
import { metadataOf } from '../../core/handler/class-kinds.js';
import {
  HANDLER_CLASS,
  type HandlerClassDefinition,
  type HandlerDefinition,
  type HandlerMethod,
  type HandlerOptions,
  type Source,
} from '../../core/handler/handler-definition.js';
import { isTopic } from '../../core/message/topic.js';

/** The options of one decorator. They were not validated unless they apply. */
export interface DeclaredOptions {
  /** For example `@Handler of Billing`. */
  readonly place: string;
  readonly options: HandlerOptions;
}

/**
 * Returns the options of the method, of its class, of that class's replaced `@Handler`s, and then the same for each
 * base class. The nearest come first.
 */
export function declaredOptionsOf(
  { handlerClass, method }: NonNullable<HandlerDefinition['declaredBy']>,
  source: Source,
): readonly DeclaredOptions[] {
  const subscriptionsOf = (record: HandlerClassDefinition | undefined): readonly HandlerMethod[] =>
    record?.methods.filter((each) => each.method === method) ?? [];
  const hasOneSubscription = subscriptionsOf(ownRecordOf(handlerClass)).length === 1;
  const declared: DeclaredOptions[] = [];
  for (const each of classAndBases(handlerClass)) {
    const name = each.name || 'an anonymous class';
    const record = ownRecordOf(each);
    // Without `@Handler`, standard decorators leave the methods of a class only in its metadata.
    const subscriptions = subscriptionsOf(record ?? ownRecordOf(metadataOf(each)));
    const isOnlyOne = hasOneSubscription && subscriptions.length === 1;
    for (const subscription of subscriptions) {
      if (isOnlyOne || isSameSource(subscription.source, source)) {
        declared.push({ place: `@Subscribe of ${name}.${String(method)}`, options: subscription.options });
      }
    }
    if (record?.defaults !== undefined) declared.push({ place: `@Handler of ${name}`, options: record.defaults });
    for (const options of record?.replacedDefaults ?? []) {
      declared.push({ place: `an earlier @Handler of ${name}`, options });
    }
  }
  return declared.filter(({ options }) => typeof (options as unknown) === 'object' && (options as unknown) !== null);
}

function classAndBases(handlerClass: object): readonly { readonly name: string }[] {
  const classes: { readonly name: string }[] = [];
  for (let each: unknown = handlerClass; typeof each === 'function'; each = Reflect.getPrototypeOf(each)) {
    classes.push(each);
  }
  return classes;
}

function ownRecordOf(holder: object): HandlerClassDefinition | undefined {
  if (!Object.hasOwn(holder, HANDLER_CLASS)) return undefined;
  return Reflect.get(holder, HANDLER_CLASS) as HandlerClassDefinition;
}

function isSameSource(one: Source, other: Source): boolean {
  return one === other || describeSource(one) === describeSource(other);
}

function describeSource(source: Source): string {
  const parts: unknown[] = [source].flat();
  const names = parts.map((part) => {
    if (isTopic(part)) return part.name;
    return typeof part === 'string' ? part : String(Reflect.get(Object(part) as object, 'pattern'));
  });
  return names.join(' ');
}
