// Publishes the message of the dashboard's form.
import { findDeclaredTopic, planApplication } from '../../operations/application-plan.js';
import { LocalHandlers } from '../../operations/dead-letters/local-handlers.js';
import { publishJson, type PublishJsonOptions } from '../../operations/publish-json.js';
import { hasPublishHooks, publishWithPlugins, type PublishOutcome } from '../../operations/publish-with-plugins.js';
import { redactAndTruncate } from '../../runtime/status/display-text.js';
import type { DashboardContext } from '../context.js';
import { applicationOptionsOf } from '../dead-letter-service.js';
import { HttpError, type RouteRequest } from '../route.js';

export async function publishFromForm(
  context: DashboardContext,
  topic: string,
  request: RouteRequest,
): Promise<{ readonly count: number }> {
  request.addLogFields({ topic });
  const input = [Buffer.from(request.text('payload'))];
  const key = request.optionalText('key') || undefined;
  const { count, error, isInDoubt = false } = await publish(context, { topic, input, key });
  if (error === undefined && count > 0) return { count };
  const reason = redactAndTruncate(error?.message ?? 'the payload is empty', context.getHandlerPlans());
  throw new HttpError(
    isInDoubt ? 504 : 400,
    `${reason} (${count} published, ${isInDoubt ? 'some' : 'none'} unconfirmed)`,
  );
}

async function publish(
  context: DashboardContext,
  form: Pick<PublishJsonOptions, 'topic' | 'input' | 'key'>,
): Promise<PublishOutcome> {
  const { transport, ...config } = applicationOptionsOf(context);
  const options = {
    ...form,
    transport,
    declaration: findDeclaredTopic(planApplication(config), form.topic),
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
    await local.stop();
  }
}
