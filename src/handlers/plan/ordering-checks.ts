// Validates the ordering options against the subscription type, the transport and each other.
import type { HandlerOptions } from '../../core/handler/handler-definition.js';
import type { OptionChecker } from '../../core/base/options.js';
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import type { Transport } from '../../ports/transport.js';
import type { SubscribedOptions } from './broadcast-options.js';

export function checkOrdering(
  options: SubscribedOptions,
  transport: Pick<Transport, 'name' | 'capabilities'>,
  check: OptionChecker,
): void {
  const { type = 'shared', ordering = 'none', deadLetter, onDeadLetter } = options;
  if (type === 'key-shared' && options.ordering === undefined) {
    check.problem(
      `type "key-shared" requires "ordering"; set ordering: 'key' to run the messages of a key one at a time and in order, or ordering: 'none' if they may run at once`,
    );
  }
  if (ordering === 'key' && type === 'shared') {
    check.problem(
      '"ordering: key" cannot be guaranteed on a shared subscription, which spreads a key over consumers; use type "key-shared"',
    );
  }
  if (ordering === 'partition' && supportsIndividualRedelivery(type)) {
    check.problem(
      `"ordering: partition" cannot be guaranteed on a ${type} subscription, which spreads a partition over consumers; use type "failover"`,
    );
  }
  if (onDeadLetter === 'block-key' && ordering === 'none') {
    check.problem('"onDeadLetter: block-key" requires "ordering"');
  }
  if (deadLetter === 'block' && ordering !== 'none') {
    check.problem('"deadLetter: block" cannot be used with "ordering"; use "onDeadLetter: block-key"');
  }
  checkTransactionalKeyOrder(options, check);
  checkFairnessWithKeyOrdering(options, check);
  checkOrderedNegativeAck(options, transport, check);
}

/** The next worker can see that the start of a partition is withheld, but not that the start of a key is. */
function checkTransactionalKeyOrder({ ordering, transactional = false }: HandlerOptions, check: OptionChecker): void {
  if (ordering !== 'key' || transactional === false) return;
  check.problem(
    '"transactional" cannot be used with "ordering: key", because the later messages of a key overtake the transaction of a crashed worker; use "effects" with an outbox, or type "failover" with "ordering: partition"',
  );
}

/** Rejects a quota that would have no effect. */
function checkFairnessWithKeyOrdering({ ordering, fairness }: HandlerOptions, check: OptionChecker): void {
  const { by, maxConcurrent } = (fairness as Partial<HandlerOptions['fairness']> | null) ?? {};
  if (ordering === 'key' && maxConcurrent !== undefined && by === undefined) {
    check.problem(
      '"fairness.maxConcurrent" has no effect because "ordering: key" already runs one message per key; remove it, or set "fairness.by", for example to the tenant',
    );
  }
}

function checkOrderedNegativeAck(
  { type, ordering, orderedNegativeAck: mode = 'disabled' }: HandlerOptions,
  transport: Pick<Transport, 'name' | 'capabilities'>,
  check: OptionChecker,
): void {
  if (mode === 'disabled') return;
  if (type !== 'key-shared' || ordering !== 'key') {
    check.problem('"orderedNegativeAck" requires type "key-shared" and "ordering: key"; set both, or remove it');
  } else if (mode === 'required' && !transport.capabilities.has('ordered-negative-ack')) {
    check.problem(
      `"orderedNegativeAck: required" is not supported by the ${transport.name} transport; use "best-effort"`,
    );
  }
}
