// Shows a handler by its label, so that a trigger reads "settle, from priced". URLs and requests use its name.
import type { VNode } from 'preact';
import { href } from './router.js';
import { useSession } from './session.js';

export function useHandlerLabel(): (name: string) => string {
  const { handlerLabels } = useSession();
  return (name) => handlerLabels.find((each) => each.name === name)?.label ?? name;
}

export function HandlerName({ name }: { readonly name: string }): VNode {
  return <>{useHandlerLabel()(name)}</>;
}

export function HandlerLink({ name }: { readonly name: string }): VNode {
  return <a href={href(['handlers', name])}>{useHandlerLabel()(name)}</a>;
}

export function retriesHref(handler: string): string {
  return href(['messages', 'retries', handler]);
}
