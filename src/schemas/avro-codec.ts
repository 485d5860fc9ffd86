// The codec for Pulsar's AVRO schema.
import type { StandardJSONSchemaV1 } from '@standard-schema/spec';
import { checkKnownOptionValues, option, type OptionTable } from '../core/base/option-table.js';
import { OptionChecker } from '../core/base/options.js';
import type { AvroField } from '../core/message/schemas/avro-schema.js';
import type { SchemaInfo } from '../core/message/schemas/schema-info.js';
import { hasAmbiguousRecords, warnOfAmbiguousUnions } from './ambiguous-unions.js';
import { AvroBinarySerializer } from './avro-binary.js';
import { editAvro } from './avro-edit.js';
import { createAvroReader } from './avro-reader.js';
import { createAvroWriter } from './avro-writer.js';
import { locateTypes, markNamedUnions } from './named-unions.js';
import {
  buildRecordSchema,
  parseRegisteredSchema,
  type AvroDefinition,
  type DeriveOptions,
  type RecordSchema,
} from './record-schema.js';
import {
  loadedFormatBySchemaType,
  createSchemaCodec,
  type SchemaCodec,
  type SchemaFormat,
  type UnionSettings,
} from './schema-codec.js';

export interface AvroOptions {
  /**
   * Whether each record in a union of several records has its full name in `$type`. Writing a value without `$type` then
   * fails if several records accept it. Pass `false` if no branch matters: a value may then be written as another record.
   * @default names in the unions whose records the codec cannot tell apart by their fields
   */
  readonly namedUnions?: boolean | undefined;
}

const AVRO_OPTIONS = { namedUnions: option.boolean() } satisfies OptionTable<AvroOptions>;

/**
 * Creates a codec for Pulsar's AVRO schema from a validator or an Avro definition. The schema is derived from the type that
 * the validator accepts. A missing optional field is written as `null`. A logical type without a JavaScript form, and a
 * timestamp that a `Date` cannot hold, are read as the underlying type.
 * @throws ConfigurationError if the definition is invalid or a field cannot be expressed in Avro.
 * @example
 * const orders = topic('orders', { payload: Order, codec: avroCodec(Order, { name: 'com.acme.Order' }) });
 */
export function avroCodec<S extends StandardJSONSchemaV1>(
  validator: S,
  options: DeriveOptions,
): SchemaCodec<StandardJSONSchemaV1.InferInput<S>>;
export function avroCodec<T = unknown>(definition: AvroDefinition, options: AvroOptions | undefined): SchemaCodec<T>;
// This overload is separate and last, because `definitions.map(avroCodec)` passes an index.
export function avroCodec<T = unknown>(definition: AvroDefinition): SchemaCodec<T>;
export function avroCodec(source: unknown, options?: Partial<DeriveOptions> & AvroOptions): SchemaCodec {
  const namedUnions = options?.namedUnions;
  const isDerived = '~standard' in Object(source);
  const check = new OptionChecker('avroCodec');
  checkKnownOptionValues(AVRO_OPTIONS, { namedUnions }, check);
  if (isDerived && namedUnions === true) {
    check.problem('"namedUnions" needs an Avro definition; with a validator, use a discriminated union');
  }
  check.throwIfAny();
  const parsed = buildRecordSchema('avro', source, options);
  return createAvroCodec(parsed, isDerived ? { namedUnions: false, derived: parsed } : { namedUnions });
}

/** Adds Avro to `autoCodec`. */
export const avroFormat: SchemaFormat = (schema) => codecForRegisteredSchema(schema);

function codecForRegisteredSchema(schema: SchemaInfo, settings: UnionSettings = {}): SchemaCodec | undefined {
  if (schema.type !== 'avro') return undefined;
  const parsed = parseRegisteredSchema(schema);
  if (settings.derived?.schema.definition === schema.definition) copyVariantTags(settings.derived, parsed);
  return createAvroCodec(parsed, settings);
}

/** Without the tags, variants that have the same fields would all be written as the first. */
function copyVariantTags(from: RecordSchema, to: RecordSchema): void {
  const fieldsOf = ({ rootType }: RecordSchema): AvroField[] =>
    [...locateTypes(rootType).keys()].flatMap((type) => ('fields' in type ? type.fields : []));
  const tagged = fieldsOf(from);
  for (const [index, field] of fieldsOf(to).entries()) field.literalValue = tagged[index]?.literalValue;
}

function createAvroCodec({ schema, rootType }: RecordSchema, unionSettings: UnionSettings): SchemaCodec {
  const { namedUnions } = unionSettings;
  const binary = new AvroBinarySerializer({ schema, rootType });
  markNamedUnions(rootType, (union) => namedUnions ?? hasAmbiguousRecords(union));
  if (namedUnions !== false) warnOfAmbiguousUnions(rootType);
  const codec = createSchemaCodec(schema, {
    encode: createAvroWriter({ schema, rootType }),
    decode: createAvroReader(binary, rootType),
    decoderForWriterSchema: (writer) =>
      createAvroReader(new AvroBinarySerializer(parseRegisteredSchema(writer)), rootType),
    edit: (bytes, shown, edited) => editAvro(binary, bytes, shown, edited),
  });
  return { ...codec, unionSettings };
}

loadedFormatBySchemaType.set('avro', codecForRegisteredSchema);
