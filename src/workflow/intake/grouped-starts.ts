// Stores the starts of several children at once, so that they share a commit. The children still begin, and their parent
// still receives its replies, in the order of the starts.
//
// A group reports no failure. The relay repeats the failed start and all later ones singly, which is safe because storing
// a start twice has no further effect.
import type { MessageProperties } from '../../core/message/properties.js';
import type { EventMessage, StartEvent } from '../events/event-message.js';
import { checkEvent, wakesWorkflow } from './event-intake.js';
import { anyVersionPermitsIdReuse } from './id-reuse/id-reuse.js';
import type { IntakeDependencies } from './intake-dependencies.js';
import { storeStart } from './start-intake.js';

export interface ChildStart {
  readonly name: string;
  readonly event: StartEvent;
  readonly context: MessageProperties | undefined;
}

/**
 * A start that may reuse an id, or that follows a retry, takes several calls of the store. A limit would admit a group in
 * the order in which its requests happen to arrive. Only a worker that runs the type knows the limits of other releases.
 * A child's timeout counts from its start, so a burst of children could spend it in a worker's queue.
 */
export function canJoinGroup(name: string, event: StartEvent, deps: IntakeDependencies): boolean {
  const traits = deps.presenceOf?.(name)?.traits;
  if (traits === undefined || event.retry !== undefined) return false;
  const versions = deps.versions(name);
  const isLimited =
    versions.some(({ options }) => options.limits !== undefined) || traits.some(({ kind }) => kind === 'limits');
  const hasTimeout = versions.some(({ options }) => options.timeoutMs !== undefined);
  return !isLimited && !hasTimeout && !anyVersionPermitsIdReuse(versions);
}

/**
 * @param storeReply returns whether the reply has reached the parent's inbox
 * @returns how many of the first starts are complete
 */
export async function storeStartGroup(
  starts: readonly ChildStart[],
  deps: IntakeDependencies,
  storeReply: (parent: string, reply: EventMessage, context: MessageProperties | undefined) => Promise<boolean>,
): Promise<number> {
  // All are validated first, because an asynchronous schema would change the order of their creation.
  const valid = await untilFirstFailure(starts, async (start) => {
    const checked = await checkEvent({ name: start.name, id: start.event.id }, start.event, deps);
    return 'event' in checked && checked.event.kind === 'start' ? { ...start, event: checked.event } : undefined;
  });
  const stored = await untilFirstFailure(valid, async (start) => {
    const result = await storeStart({ name: start.name, id: start.event.id }, start.event, start.context, deps);
    return result.kind === 'stored' || result.kind === 'reply' ? { ...start, result } : undefined;
  });
  const complete = await untilFirstFailure(stored, async ({ name, event, context, result }) => {
    if (wakesWorkflow(event, result)) deps.dispatch({ name, id: event.id }, false);
    return result.kind === 'stored' || (await storeReply(result.parent, result.reply, context)) || undefined;
  });
  return complete.length;
}

/** Acts on all items at once, and returns the results before the first that is undefined or an error. */
async function untilFirstFailure<Item, Result>(
  items: readonly Item[],
  act: (item: Item) => Promise<Result | undefined>,
): Promise<readonly Result[]> {
  const results: Result[] = [];
  for (const outcome of await Promise.allSettled(items.map(act))) {
    if (outcome.status === 'rejected' || outcome.value === undefined) break;
    results.push(outcome.value);
  }
  return results;
}
