// Finds the handlers whose subscriptions must open in their declared order, because a race would change the result.
import type { Codec } from '../../core/message/codec.js';
import { schemaIdentity } from '../../core/message/schemas/schema-info.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import type { HandlerPlan } from './handler-plan.js';

/** Those of the earlier plans that must have opened before `plan` begins. */
export function prerequisitesOf(plan: HandlerPlan, earlier: readonly HandlerPlan[]): HandlerPlan[] {
  // Two workers that start together could otherwise each get some of these subscriptions, and both would fail.
  const firstExclusive = isExclusive(plan) ? earlier.find(isExclusive) : undefined;
  return earlier.filter(
    (other) =>
      other === firstExclusive ||
      matchesTopicOf(plan, other) ||
      declaresOtherSchema(plan, other) ||
      declaresOtherSchema(other, plan),
  );
}

function isExclusive({ spec, isBroadcast }: HandlerPlan): boolean {
  return spec.type === 'exclusive' && !isBroadcast;
}

/** A start creates a handler's sources, and outputs with a schema. An earlier pattern may take a minute to find them. */
function matchesTopicOf({ spec }: HandlerPlan, other: HandlerPlan): boolean {
  if (spec.pattern === undefined) return false;
  return [...other.spec.topics, ...other.outputCodecs.keys()].some((topic) => subscribesTo(spec, topic));
}

/** The first client of a topic decides its schema. A consumer without one keeps others from registering theirs. */
function declaresOtherSchema(plan: HandlerPlan, other: HandlerPlan): boolean {
  const differs = (topic: string, codec: Codec): boolean => {
    const identity = identityOf(codec);
    return identity !== undefined && codecsFor(topic, other).some((each) => identityOf(each) !== identity);
  };
  for (const [topic, { codec }] of plan.readers) if (differs(topic, codec)) return true;
  for (const [topic, codec] of plan.outputCodecs) if (differs(topic, codec)) return true;
  return false;
}

/** A consumer declares a schema only if all its sources share it, so the codecs of its other sources count too. */
function codecsFor(topic: string, { spec, readers, patternReader, outputCodecs }: HandlerPlan): Codec[] {
  const reading = subscribesTo(spec, topic) ? [...readers.values(), patternReader] : [];
  return [...reading.map((reader) => reader?.codec), outputCodecs.get(topic)].filter((codec) => codec !== undefined);
}

function identityOf({ pulsar }: Codec): string | undefined {
  return pulsar?.schema === undefined ? undefined : schemaIdentity(pulsar.schema);
}
