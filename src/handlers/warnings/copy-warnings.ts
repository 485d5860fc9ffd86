// Warns at start about topics from another installed copy of this package. That copy creates their messages, and may be
// of a release with fewer checks.
import { ONE_COPY_REMEDY, isMarkedByAnotherCopy } from '../../core/base/package-copies.js';
import { isTopic } from '../../core/message/topic.js';
import type { Logger } from '../../ports/logger.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

/** @param running the handlers that have started earlier. A runtime warns only once. */
export function warnAboutOtherCopies(
  plans: readonly HandlerPlan[],
  logger: Logger,
  running: readonly HandlerPlan[] = [],
): void {
  const topics = [...new Set(plans.flatMap(topicsFromOtherCopies))];
  if (topics.length === 0 || running.flatMap(topicsFromOtherCopies).length > 0) return;
  logger.warn(
    `topics come from another copy of pulsework, which may not check their messages as this one does; ${ONE_COPY_REMEDY}`,
    { topics },
  );
}

function topicsFromOtherCopies({ definition, tables }: HandlerPlan): readonly string[] {
  const { source, codec, options } = definition;
  const declared: unknown[] = [source, options.publishes, tables.map(({ table }) => table.topic)];
  const named = typeof source === 'string' ? [{ name: source, codec }] : [];
  return [...named, ...declared.flat().filter(isTopic)]
    .filter((topic) => isMarkedByAnotherCopy(topic.codec))
    .map(({ name }) => name);
}
