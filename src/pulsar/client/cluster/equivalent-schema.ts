// Finds a registered Protobuf schema that describes the same messages as a rejected one. Each language's code generator
// gives the same `.proto` file another definition, which a broker treats as a new version.
import { isDeepStrictEqual } from 'node:util';
import { parseAvro, type AvroType } from '../../../core/message/schemas/avro-schema.js';
import { isSchemaInfo, type SchemaInfo } from '../../../core/message/schemas/schema-info.js';
import { bytes, int32, messageType, optional, repeated, string } from '../protocol/message-type.js';
import type { TopicSchema } from './topic-schema.js';

const MAX_SCHEMA_VERSIONS_SEARCHED = 100;

// The parts of descriptor.proto that give a payload its meaning.
const FIELD_DESCRIPTOR = messageType('FieldDescriptorProto', {
  name: optional(1, string),
  number: optional(3, int32),
  label: optional(4, int32),
  type: optional(5, int32),
  typeName: optional(6, string),
  defaultValue: optional(7, string),
  oneofIndex: optional(9, int32),
});
const ENUM_DESCRIPTOR = messageType('EnumDescriptorProto', {
  name: optional(1, string),
  values: repeated(2, messageType('EnumValue', { name: optional(1, string), number: optional(2, int32) })),
});
const MESSAGE_DESCRIPTOR = messageType('DescriptorProto', {
  name: optional(1, string),
  fields: repeated(2, FIELD_DESCRIPTOR),
  messages: repeated(3, bytes),
  enums: repeated(4, ENUM_DESCRIPTOR),
});
const FILE_DESCRIPTOR = messageType('FileDescriptorProto', {
  package: optional(2, string),
  messages: repeated(4, bytes),
  enums: repeated(5, ENUM_DESCRIPTOR),
});
const FILE_DESCRIPTOR_SET = messageType('FileDescriptorSet', { files: repeated(1, FILE_DESCRIPTOR) });

/** @param readSchema returns a version of the topic's schema, by default the latest. */
export async function findEquivalentSchema(
  schema: unknown,
  readSchema: (version?: string) => Promise<TopicSchema | undefined>,
): Promise<SchemaInfo | undefined> {
  const wanted = isSchemaInfo(schema) ? protobufStructureOf(schema) : undefined;
  const latest = wanted === undefined ? undefined : await readSchema();
  if (latest?.version.length !== 8) return undefined;
  const newest = Number(Buffer.from(latest.version).readBigInt64BE());
  for (let version = newest; version >= 0 && newest - version < MAX_SCHEMA_VERSIONS_SEARCHED; version--) {
    const candidate = version === newest ? latest : await readSchema(version.toString(16).padStart(16, '0'));
    if (candidate !== undefined && isDeepStrictEqual(protobufStructureOf(candidate), wanted)) return candidate;
  }
  return undefined;
}

/** Undefined for a schema that is invalid or not Protobuf. */
function protobufStructureOf({ type, definition, properties }: SchemaInfo): unknown {
  try {
    if (type === 'protobuf-native') return collectReferencedProtoTypes(definition);
    if (type !== 'protobuf') return undefined;
    const fields = JSON.parse(properties?.['__PARSING_INFO__'] ?? '') as { number: number; type: string }[];
    return [
      fields.map((field) => [field.number, field.type]),
      avroStructureWithoutTypeNames(parseAvro(JSON.parse(definition)), []),
    ];
  } catch {
    return undefined;
  }
}

/** @param records those already described, which are referred to by their index. */
function avroStructureWithoutTypeNames(type: AvroType, records: AvroType[]): unknown {
  if (type.type === 'union') return type.branches.map((branch) => avroStructureWithoutTypeNames(branch, records));
  if ('items' in type) return { items: avroStructureWithoutTypeNames(type.items, records) };
  if (type.type !== 'record') return type.type === 'enum' ? type.symbols : type.type;
  if (records.includes(type)) return records.indexOf(type);
  records.push(type);
  return type.fields.map((field) => [field.name, avroStructureWithoutTypeNames(field.type, records)]);
}

/** The root message of a PROTOBUF_NATIVE definition, and every type that it refers to. */
function collectReferencedProtoTypes(definition: string): unknown[] {
  const types = new Map<
    string,
    readonly { readonly number?: number | undefined; readonly typeName?: string | undefined }[]
  >();
  const declare = (scope: string, { messages = [], enums = [] }: ReturnType<typeof FILE_DESCRIPTOR.decode>): void => {
    for (const { name, values = [] } of enums) types.set(`${scope}.${name}`, values);
    for (const message of messages.map((encoded) => MESSAGE_DESCRIPTOR.decode(Buffer.from(encoded)))) {
      types.set(`${scope}.${message.name}`, message.fields ?? []);
      declare(`${scope}.${message.name}`, message);
    }
  };
  const parsed = JSON.parse(definition) as { fileDescriptorSet: string; rootMessageTypeName: string };
  for (const file of FILE_DESCRIPTOR_SET.decode(Buffer.from(parsed.fileDescriptorSet, 'base64')).files ?? []) {
    declare(file.package === undefined || file.package === '' ? '' : `.${file.package}`, file);
  }
  const names = new Set([`.${parsed.rootMessageTypeName}`]);
  for (const name of names) for (const { typeName } of types.get(name) ?? []) if (typeName) names.add(typeName);
  return [...names].map((name) => [name, types.get(name)]);
}
