// Publishes an operator's JSON as the application would: through the `onCreate` and `aroundPublish` hooks of its plugins.
import { toError } from '../../core/base/errors.js';
import { internalsOf, type Runtime } from '../../handlers/runtime.js';
import type { PendingPublish } from '../../handlers/state/pending-settlement.js';
import type { PulseworkConfig } from './config.js';
import { encodeJsonMessages, type PublishJsonOptions } from './publish-json.js';

export interface PublishOutcome {
  readonly count: number;
  readonly error?: Error | undefined;
  /** Whether the broker may have stored the message that failed. */
  readonly isInDoubt?: boolean | undefined;
}

export function hasPublishHooks({ plugins = [] }: PulseworkConfig): boolean {
  return plugins.some((plugin) => plugin.onCreate !== undefined || plugin.aroundPublish !== undefined);
}

/** Stops at the first failure. @param runtime has started the plugins */
export async function publishWithPlugins(runtime: Runtime, options: PublishJsonOptions): Promise<PublishOutcome> {
  const { topic, declaration } = options;
  const publishers = internalsOf(runtime).publishers();
  let count = 0;
  try {
    for (const encoded of await encodeJsonMessages(options)) {
      const created = publishers.audience?.creationHooks?.applyToMessage(
        declaration?.name ?? topic,
        encoded.properties,
      );
      const message = { ...encoded, properties: created ?? encoded.properties };
      const pending: PendingPublish = { kind: 'message', topic, message, receipt: undefined };
      const failure = await publishers.publishAll([pending], undefined);
      // A hook can still throw after the broker has confirmed.
      if (pending.receipt !== undefined) count += 1;
      if (failure !== undefined) return { count, error: failure.error, isInDoubt: failure.kind === 'transient' };
    }
    return { count };
  } catch (error) {
    return { count, error: toError(error) };
  }
}
