// Publishes the message of the dashboard's form.
import { TransportError, toError } from '../../../core/base/errors.js';
import { findDeclaredTopic, hasTable, planApplication } from '../../operations/application-plan.js';
import { LocalHandlers } from '../../operations/dead-letters/local-handlers.js';
import { describeJsonSyntaxError } from '../../operations/json-input.js';
import { describeFailureBeforePublish, publishJson, type PublishJsonOptions } from '../../operations/publish-json.js';
import { hasPublishHooks, publishWithPlugins, type PublishOutcome } from '../../operations/publish-with-plugins.js';
import type { DashboardContext } from '../context.js';
import { applicationOptionsOf } from '../dead-letter-service.js';
import { HttpError, type RouteRequest } from '../route.js';

export async function publishFromForm(
  context: DashboardContext,
  topic: string,
  request: RouteRequest,
): Promise<{ readonly count: number }> {
  request.addLogFields({ topic });
  const payload = request.text('payload');
  const key = request.optionalText('key') || undefined;
  const outcome = await publish(context, { topic, payload, key }).catch(
    // A publish throws only before it has sent anything.
    (error: unknown): PublishOutcome => ({ count: 0, error: toError(error) }),
  );
  const { count, error } = outcome;
  if (error === undefined) return { count };
  const [status, text] = describeFailure(outcome, error);
  throw new HttpError(status, text);
}

/** Begins with the fate of the message, which decides whether the operator may send the form again. */
function describeFailure({ count, isInDoubt }: PublishOutcome, error: Error): [status: number, text: string] {
  if (count > 0) return [400, `The message was published, but a plugin then failed: ${error.message}`];
  if (isInDoubt === true) {
    return [504, `The broker may have stored the message, so search for it before you publish again: ${error.message}`];
  }
  const isTransient = error instanceof TransportError && error.retriable;
  return [isTransient ? 503 : 400, `Nothing was published: ${describeFailureBeforePublish(error)}`];
}

async function publish(
  context: DashboardContext,
  { payload, ...form }: Pick<PublishJsonOptions, 'topic' | 'key'> & { readonly payload: string },
): Promise<PublishOutcome> {
  // `publishJson` would send each line as a message, up to the first invalid one.
  const problem = describeJsonSyntaxError(payload);
  if (problem !== undefined) throw new SyntaxError(`the payload must be one JSON value; ${problem}`);
  const { transport, ...config } = applicationOptionsOf(context);
  const application = planApplication(config);
  const options = {
    ...form,
    input: [Buffer.from(payload)],
    transport,
    declaration: findDeclaredTopic(application, form.topic),
    hasTable: hasTable(application, form.topic),
    split: false,
  };
  if (!hasPublishHooks(config)) {
    const { count, failure, unconfirmed } = await publishJson(options);
    return { count, error: failure?.error, isInDoubt: unconfirmed.length > 0 };
  }
  if (context.config === undefined) return publishWithPlugins(context.runtime, options);
  // `pulsework dashboard` starts the plugins only while it needs them, as for a redrive.
  const { clock, signal, logger } = context;
  const fail = (error: unknown): void => logger.warn('the plugins of a publish failed', { error });
  const local = new LocalHandlers(config, transport, { clock, signal, fail, activePlans: [] }, undefined);
  try {
    return await publishWithPlugins(await local.ensureStarted(), options);
  } finally {
    await local.stop().catch(fail);
  }
}
