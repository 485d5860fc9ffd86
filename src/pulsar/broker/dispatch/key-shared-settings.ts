// The settings of a Key_Shared consumer, and the check that they match those of the other consumers.
import type { HashSlotRange } from './key-selector.js';

/** A Key_Shared consumer's policy. All consumers of a subscription must use the same mode and ordering. */
export interface KeySharedSettings {
  /** The consumer's hash ranges. If undefined, the broker assigns them (AUTO_SPLIT). */
  readonly stickyRanges: readonly HashSlotRange[] | undefined;
  /** A key that moves to another consumer is not drained first. */
  readonly allowOutOfOrder: boolean;
}

/** Returns Pulsar's error text if the joining consumer's policy conflicts with the active policy (K-07). */
export function describeKeySharedConflict(
  active: KeySharedSettings | undefined,
  joining: KeySharedSettings | undefined,
): string | undefined {
  if (active === undefined || joining === undefined) return undefined;
  if (modeOf(active) !== modeOf(joining)) {
    return (
      `Subscription is of different type. Active subscription key_shared mode of '${modeOf(active)}' ` +
      `is different than the connecting consumer's key_shared mode '${modeOf(joining)}'.`
    );
  }
  if (active.allowOutOfOrder === joining.allowOutOfOrder) return undefined;
  return active.allowOutOfOrder
    ? 'Subscription is of different type. Active subscription allows out of order delivery while the connecting consumer does not allow it.'
    : 'Subscription is of different type. Active subscription does not allow out of order delivery while the connecting consumer allows it.';
}

function modeOf({ stickyRanges }: KeySharedSettings): 'AUTO_SPLIT' | 'STICKY' {
  return stickyRanges === undefined ? 'AUTO_SPLIT' : 'STICKY';
}
