// Lets an internal layer add handlers to a running runtime and take part in its shutdown.
import type { GlobalGuard } from '../ports/global-guard.js';
import type { RuntimeStall, StallReporter } from '../ports/stall-slot.js';
import type { ResolvedRuntimeOptions, RuntimeOptions } from './plan/runtime-options.js';
import type { Publishers } from './publish/publishers.js';
import type { TelemetryHost } from './hooks/telemetry-host.js';
import { resolverOf, type HandlerResolver } from './plan/handler-classes.js';

export interface RuntimeExtension {
  readonly handlers: RuntimeOptions['handlers'];
  /** Called once its subscriptions are open, unless the runtime has begun to drain. */
  start(): void;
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
  readonly telemetry: TelemetryHost;
  readonly stalls: StallReporter<RuntimeStall>;
  readonly globalGuard: GlobalGuard;
  readonly fullName: (name: string) => string;
}

/**
 * Once the extension is created, the runtime closes it, even if it fails to start.
 * @throws ConfigurationError, PulseworkError START_FAILED, ILLEGAL_STATE
 */
type Extend = (extensionOf: (context: ExtensionContext) => RuntimeExtension) => Promise<void>;

const EXTENDERS = new WeakMap<object, Extend>();

/** Each runtime registers itself here. */
export function extensible(runtime: object, extend: Extend): void {
  EXTENDERS.set(runtime, extend);
}

/** Returns undefined unless the value is a runtime from this copy of the package. */
export function extenderOf(runtime: unknown): Extend | undefined {
  return typeof runtime === 'object' && runtime !== null ? EXTENDERS.get(runtime) : undefined;
}

export type ResolverShare = ReturnType<typeof resolverOf>;

/** The open shares of each runtime, with the resolver behind each. */
const RESOLVER_SHARES = new WeakMap<object, Map<ResolverShare, HandlerResolver | undefined>>();

/** A runtime and its extensions may be given the same resolver. It closes when the last of them closes its share. */
export function shareResolver(runtime: object, given: HandlerResolver | undefined): ResolverShare {
  const shares = RESOLVER_SHARES.get(runtime) ?? new Map<ResolverShare, HandlerResolver | undefined>();
  const resolver = resolverOf(given);
  const share: ResolverShare = {
    ...resolver,
    close: async () => {
      if (shares.delete(share) && ![...shares.values()].includes(given)) await resolver.close();
    },
  };
  RESOLVER_SHARES.set(runtime, shares.set(share, given));
  return share;
}
