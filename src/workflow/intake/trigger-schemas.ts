// A release may widen the schema of a trigger's topic without a new workflow version. Only a version can receive
// forwarded messages, so an older worker keeps a message that it cannot read in the broker until it is replaced.
import type { StandardJSONSchemaV1, StandardSchemaV1 } from '@standard-schema/spec';
import { minutes, seconds } from '../../core/base/options.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { defer, type Outcome } from '../../core/outcome/outcome.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import type { ReleaseTrait } from '../base/presence-entries.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import { shortHash } from '../replay/run-values.js';
import { triggerSubscriptionsOf } from './trigger-versions.js';

const RETRY_MS = seconds(5);
/** Since the message was published. It may be invalid for every release, and holds up its key. */
const MAX_WAIT_MS = minutes(30);

/** @param newest the newest version on this worker */
export function triggerSchemaTraitsOf(newest: DeclaredWorkflow): readonly ReleaseTrait[] {
  const { version } = newest.options;
  return triggerSubscriptionsOf([newest]).flatMap(({ name: handler, first: { topic } }) => {
    const hash = topic.schema && hashOfSchema(topic.schema);
    return hash === undefined ? [] : { kind: 'trigger-schema', version, handler, hash };
  });
}

/** Defers the message if a release that started after this one has another schema for it. @throws store errors */
export async function deferToLaterRelease(
  name: string,
  message: Delivery,
  publishedMs: number,
  deps: Pick<ActivationDependencies, 'clock' | 'logger'> & Partial<Pick<ActivationDependencies, 'presenceOf'>>,
): Promise<Outcome | undefined> {
  const presence = deps.presenceOf?.(name);
  if (presence === undefined || deps.clock.now() >= publishedMs + MAX_WAIT_MS) return undefined;
  await presence.refresh();
  const schemas = presence.traits.filter((each) => each.kind === 'trigger-schema' && each.handler === message.handler);
  const own = schemas.find(({ isOwn }) => isOwn);
  if (own === undefined || schemas.findLast(({ version }) => version === own.version) === own) return undefined;
  const fields = { workflow: name, topic: message.topic, messageId: message.originId };
  deps.logger.warn(
    'this worker cannot read a trigger message, which waits for a release with another schema; finish the rollout',
    fields,
  );
  return defer(RETRY_MS, 'a later release has another schema for this topic');
}

/** Covers the shape of a schema, but not its functions. Undefined if the validator does not reveal the shape. */
function hashOfSchema(schema: StandardSchemaV1): string | undefined {
  const { jsonSchema } = schema['~standard'] as Partial<StandardJSONSchemaV1.Props>;
  const isPlainData = Object.getPrototypeOf(schema) === Object.prototype;
  try {
    const options = { target: 'draft-2020-12', libraryOptions: { unrepresentable: 'any' } };
    const shape = jsonSchema?.input(options) ?? (isPlainData ? schema : undefined);
    // A default may be generated, and would then differ between the workers of one release.
    return shape && shortHash(JSON.stringify(shape, (key, value: unknown) => (key === 'default' ? undefined : value)));
  } catch {
    return undefined;
  }
}
