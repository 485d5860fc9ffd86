// A release may change the schema of a trigger's topic without a new workflow version. Only a version can receive
// forwarded messages, so a worker keeps a message that it cannot read in the broker until the rollout is over.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { seconds } from '../../core/base/options.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { defer, type Outcome } from '../../core/outcome/outcome.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import type { WorkflowTrigger } from '../define/triggers.js';
import type { ReleaseTrait } from '../rollouts/presence-entries.js';
import { mayAwaitRollout } from '../rollouts/rollout-wait.js';
import { shortHash } from '../values/run-values.js';
import { shapeOf } from '../values/schema-shape.js';
import { callbackSubscriptionsOf } from './callback-triggers.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { triggerSubscriptionsOf } from './trigger-versions.js';

export const ROLLOUT_RETRY_MS: number = seconds(5);

/** Release 1.2 does not forward the answers to callbacks, so their schemas are compared across versions. */
const ANY_VERSION = 0;
/** A time in a schema, such as the bound `Date.now()`, differs between the workers of one release. */
const TIMESTAMP = /\d{10,}(\.\d+)?|\d{4}-\d\d-\d\dT[\d:.]+Z/g;

/** @param versions newest first */
export function triggerSchemaTraitsOf(name: string, versions: readonly DeclaredWorkflow[]): readonly ReleaseTrait[] {
  const traitsOf = (
    handler: string,
    { topic }: Pick<WorkflowTrigger, 'topic'>,
    version = ANY_VERSION,
  ): readonly ReleaseTrait[] => {
    const hash = topic.schema && hashOfSchema(topic.schema);
    return hash === undefined ? [] : [{ kind: 'trigger-schema', version, handler, hash }];
  };
  return [
    ...triggerSubscriptionsOf(versions).flatMap((each) => {
      const newest = each.versions.find(({ triggers }) => triggers.length > 0);
      return traitsOf(each.name, each.first, newest?.workflow.options.version);
    }),
    ...callbackSubscriptionsOf(name, versions).flatMap((each) => traitsOf(each.name, each.first)),
  ];
}

/** Defers the message if another live release has another schema for it. @throws store errors */
export async function deferToOtherRelease(
  name: string,
  message: Delivery,
  publishedMs: number,
  deps: Pick<IntakeDependencies, 'clock' | 'logger' | 'presenceOf'>,
): Promise<Outcome | undefined> {
  const presence = deps.presenceOf?.(name);
  if (presence === undefined || !mayAwaitRollout(publishedMs, deps.clock.now())) return undefined;
  await presence.refresh();
  const schemas = presence.traits.filter((each) => each.kind === 'trigger-schema' && each.handler === message.handler);
  const own = schemas.find(({ isOwn }) => isOwn);
  if (own === undefined) return undefined;
  // A silent release has been replaced if it started before this one, and may be restarting otherwise.
  const others = schemas.filter((each, index) => each !== own && (!each.isSilent || index > schemas.indexOf(own)));
  if (!others.some(({ version }) => version === own.version)) return undefined;
  const fields = { workflow: name, topic: message.topic, messageId: message.originId };
  deps.logger.warn(
    'this worker cannot read a trigger message, which waits for a release with another schema; finish the rollout or roll it back',
    fields,
  );
  return defer(ROLLOUT_RETRY_MS, 'another release has a different schema for this topic');
}

/** Covers the shape of a schema, but not its functions. Undefined if the validator does not reveal the shape. */
export function hashOfSchema(schema: StandardSchemaV1): string | undefined {
  const shape = shapeOf(schema);
  try {
    return shape && shortHash(JSON.stringify(shape, omitAnnotation).replaceAll(TIMESTAMP, ''));
  } catch {
    return undefined;
  }
}

/** Annotations do not decide what a schema accepts, and may be generated. A payload field of that name is an object. */
function omitAnnotation(key: string, value: unknown): unknown {
  const isText = typeof value === 'string' && ['title', 'description', 'message'].includes(key);
  return isText || key === 'default' || (key === 'examples' && Array.isArray(value)) ? undefined : value;
}
