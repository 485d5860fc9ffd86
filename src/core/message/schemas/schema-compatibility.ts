// Checks a schema against a topic's latest schema, as a Pulsar broker does.
import { toError } from '../../base/errors.js';
import { parseAvro, type AvroType } from './avro-schema.js';
import { splitKeyValueSchema } from './key-value-schema.js';
import { pulsarResolutionProblems } from './pulsar-avro-check.js';
import type { SchemaInfo } from './schema-info.js';

export interface CompatibilityRule {
  /** Pulsar's name for the strategy, such as `FULL`. */
  readonly strategy: string;
  /** Whether a consumer brings the schema. It then only has to read the topic's messages. */
  readonly isConsumer: boolean;
  /** Lists why one Avro type cannot read another. @default Pulsar's rules */
  readonly resolutionProblems?: ((writer: AvroType, reader: AvroType) => string[]) | undefined;
}

/** The reasons why `next` is incompatible with `latest`. */
export function schemaIncompatibilities(latest: SchemaInfo, next: SchemaInfo, rule: CompatibilityRule): string[] {
  const { strategy, isConsumer, resolutionProblems = pulsarResolutionProblems } = rule;
  if (strategy === 'ALWAYS_COMPATIBLE') return [];
  if (latest.type !== next.type) return [`the type is ${latest.type}, not ${next.type}`];
  if (strategy === 'ALWAYS_INCOMPATIBLE') return ['the topic accepts no new version'];
  if (next.type === 'key-value') {
    const before = splitKeyValueSchema(latest);
    const after = splitKeyValueSchema(next);
    return (['key', 'value'] as const).flatMap((part) => schemaIncompatibilities(before[part], after[part], rule));
  }
  try {
    if (next.type === 'protobuf-native') {
      return rootMessageOf(latest) === rootMessageOf(next) ? [] : [`the message type is ${rootMessageOf(latest)}`];
    }
    if (!['avro', 'json', 'protobuf'].includes(next.type)) return [];
    const before = parseAvro(JSON.parse(latest.definition));
    const after = parseAvro(JSON.parse(next.definition));
    const direction = isConsumer && strategy !== 'FULL_TRANSITIVE' ? 'BACKWARD' : strategy;
    return [
      ...(direction.startsWith('FORWARD') ? [] : resolutionProblems(before, after)),
      ...(direction.startsWith('BACKWARD') ? [] : resolutionProblems(after, before)),
    ];
  } catch (error) {
    return [`a definition is invalid: ${toError(error).message}`];
  }
}

function rootMessageOf({ definition }: SchemaInfo): string {
  return (JSON.parse(definition) as { rootMessageTypeName: string }).rootMessageTypeName;
}
