// Lets an internal layer add handlers to a running runtime and take part in its shutdown.
import type { NondeterminismDetector } from '../ports/workflow/nondeterminism-detector.js';
import type { RuntimeStall, StallReporter } from '../ports/operation-stall-tracker.js';
import type { Subscription } from '../ports/transport.js';
import type { TransactionMonitor } from './effects/transaction-monitor.js';
import type { MemoryHolder } from './memory-warning.js';
import type { ResolvedRuntimeOptions, RuntimeOptions } from './plan/runtime-options.js';
import type { Publishers } from './publish/publishers.js';
import type { PluginHost } from './hooks/plugin-host.js';
import type { TelemetryHost } from './hooks/telemetry-host.js';
import { normalizeResolver, type HandlerResolver } from './plan/handler-resolver.js';

export interface RuntimeExtension {
  readonly handlers: RuntimeOptions['handlers'];
  /** Called when one of its subscriptions cannot be opened. @returns true to start without that handler */
  canStartWithout?(handler: string, error: Error): boolean;
  /** Called once its subscriptions are open, unless the runtime has begun to drain. */
  start(): void;
  /** Called when the subscription of one of its handlers pauses or resumes, for any reason. */
  onPauseChanged?(handler: string, isPaused: boolean): void;
  /** Called when one of its handlers loses or regains its consumer of a topic or partition. */
  onConnectionChanged?(handler: string, topic: string, isConnected: boolean): void;
  /** Runs before its handlers subscribe. */
  prepare?(): Promise<void>;
  /** Called before `start`, for each of its handlers. */
  onSubscribed?(handler: string, subscription: Pick<Subscription, 'fetchPositions'>): void;
  memoryHolders?(): readonly MemoryHolder[];
  /** Stops accepting work and resolves when running work ends. Runs concurrently with the handlers' drain. */
  drain(): Promise<void>;
  /** Interrupts running work after the shutdown deadline. */
  interrupt(reason: Error): void;
  /** Called after a failed start or after the drain, before the publishers close. */
  close(): Promise<void>;
  /** At the very end: fails the calls that `close` still waits for, and leaves no timer. */
  destroy(): void;
}

/** The runtime services available to an extension. */
export interface ExtensionContext {
  readonly options: ResolvedRuntimeOptions;
  readonly publishers: Publishers;
  readonly plugins: PluginHost;
  readonly telemetry: TelemetryHost;
  readonly stalls: StallReporter<RuntimeStall>;
  readonly transactionMonitor: TransactionMonitor;
  readonly globalGuard: NondeterminismDetector;
  readonly fullName: (name: string) => string;
}

export type RefCountedResolver = ReturnType<typeof normalizeResolver>;

/** A runtime and its extensions may be given the same resolver. It closes when the last of them closes its share. */
export class RefCountedResolvers {
  readonly #openResolvers: Map<RefCountedResolver, HandlerResolver | undefined> = new Map();

  acquire(given: HandlerResolver | undefined): RefCountedResolver {
    const resolver = normalizeResolver(given);
    const share: RefCountedResolver = {
      ...resolver,
      close: async () => {
        const wasOpen = this.#openResolvers.delete(share);
        if (wasOpen && ![...this.#openResolvers.values()].includes(given)) {
          await resolver.close();
        }
      },
    };
    this.#openResolvers.set(share, given);
    return share;
  }
}
