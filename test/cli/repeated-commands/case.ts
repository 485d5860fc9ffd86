import type { PulseworkConfig } from 'pulsework/operations';
import type { Shop } from './shop.js';

export interface Prepared {
  /** What follows the command's name. */
  readonly args: string;
  /** Replaces options of the shop's config for the command. */
  readonly config?: PulseworkConfig;
  /** Resolves once the first command has had its effect, so that the second one meets the new state. */
  readonly untilApplied?: () => Promise<unknown>;
  /** Checks the state that the ledger does not show, and lets the work end. */
  readonly finish?: () => Promise<unknown>;
}

export interface RepeatCase {
  /** Such as `workflows cancel`. */
  readonly command: string;
  /** Tells the cases of one command apart. */
  readonly variant?: string;
  readonly prepare: (shop: Shop) => Promise<Prepared>;
  /** The whole ledger after both commands. */
  readonly effects: readonly string[];
}
