// The part of a `SubscriptionRunner` that status reports and operator commands use.
import type { MessageKey } from '../../core/message/message.js';
import type { BlockedKey, SubscriptionHealth } from '../../ports/runtime-view.js';
import type { OutcomeCounter } from '../hooks/outcome-counter.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { WaitingRetry } from '../state/delivery-registry.js';
import type { FullBuffer } from '../schedule/full-buffer.js';

export interface ObservedRunner {
  readonly plan: HandlerPlan;
  readonly outcomeCounter: OutcomeCounter;
  health(): SubscriptionHealth;
  fullBuffer(): FullBuffer | undefined;
  sourceBacklog(): number | undefined;
  runningEntries(): number;
  waitingRetries(): Iterable<WaitingRetry>;
  retryNow(isSelected: (id: WaitingRetry['id']) => boolean): number;
  blockedKeys(): readonly BlockedKey[];
  release(key: MessageKey): boolean;
  skip(key: MessageKey): boolean;
  setAllWorkersPause(isPaused: boolean): void;
}
