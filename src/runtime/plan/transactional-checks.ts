// Checks that the transport and the topics support `transactional`.
import type { OptionChecker } from '../../core/base/options.js';
import { isTopic } from '../../core/message/topic.js';
import { checkTransactional } from '../../core/handler/transactional-options.js';
import type { Transport } from '../../ports/transport.js';
import { isNonPersistent } from '../state/non-persistent-messages.js';

/** A handler's declared source and output topics. */
export interface HandlerTopics {
  readonly source: unknown;
  readonly publishes: unknown;
}

export function checkTransactions(
  option: unknown,
  topics: HandlerTopics,
  { name, capabilities }: Pick<Transport, 'name' | 'capabilities'>,
  check: OptionChecker,
): void {
  checkTransactional(option, check);
  if (option === undefined || option === false) return;
  if (!capabilities.has('transactions'))
    check.problem(
      `"transactional" is not supported by the ${name} transport; use embedded() or wire(), or remove the option`,
    );
  for (const topic of namesOf(topics.source, topics.publishes)) {
    if (isNonPersistent({ topic })) check.problem(`"transactional" requires persistent topics, got ${topic}`);
  }
}

/** Topics, and patterns as they are written; a name without a domain is persistent. */
function namesOf(...sources: readonly unknown[]): readonly string[] {
  return sources.flatMap((source) => {
    if (typeof source === 'string') return [source];
    if (isTopic(source)) return [source.name];
    if (Array.isArray(source)) return namesOf(...(source as readonly unknown[]));
    const { pattern } = (typeof source === 'object' && source !== null ? source : {}) as { pattern?: unknown };
    return pattern instanceof RegExp ? [pattern.source] : [];
  });
}
