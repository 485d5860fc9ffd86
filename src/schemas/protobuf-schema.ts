// Describes a Protobuf message as Java's `Schema.PROTOBUF` does: as an Avro record with the names of the generated Java
// classes. The broker compares these records to check compatibility.
import { ScalarType, type DescEnum, type DescField, type DescFile, type DescMessage } from '@bufbuild/protobuf';
import { FieldDescriptorProto_Label as Label, FieldDescriptorProto_Type as FieldType } from '@bufbuild/protobuf/wkt';
import type { SchemaInfo } from '../core/message/schemas/schema-info.js';

interface AvroFieldSchema {
  readonly type: unknown;
  readonly default?: unknown;
}

export function buildProtobufSchemaInfo(message: DescMessage): SchemaInfo {
  const fields = message.proto.field.map(({ number, name, type, label }) => ({
    number,
    name,
    type: FieldType[type],
    label: `LABEL_${Label[label]}`,
    definition: null,
  }));
  return {
    type: 'protobuf',
    definition: JSON.stringify(toAvroNamedType(message, new Set())),
    properties: { __PARSING_INFO__: JSON.stringify(fields) },
  };
}

function toAvroNamedType(type: DescMessage | DescEnum, declared: Set<string>): unknown {
  const name = javaClassNameOf(type);
  if (declared.has(name)) return name;
  declared.add(name);
  if (type.kind === 'enum') return { type: 'enum', name, symbols: type.values.map((value) => value.name) };
  return {
    type: 'record',
    name,
    fields: type.fields.map((field) => ({ name: field.name, ...toAvroFieldSchema(field, declared) })),
  };
}

function toAvroFieldSchema(field: DescField, declared: Set<string>): AvroFieldSchema {
  const element = toAvroElementSchema(field, declared);
  if (field.fieldKind === 'list') return { type: { type: 'array', items: element.type }, default: [] };
  if (field.proto.label === Label.REQUIRED) return { type: element.type };
  const optional = field.message === undefined ? element : { type: ['null', element.type], default: null };
  if (field.fieldKind !== 'map') return optional;
  const name = `${javaClassNameOf(field.parent)}.${pascalCase(field.name)}Entry`;
  const fields = [
    { name: 'key', ...toAvroScalarSchema(field.mapKey) },
    { name: 'value', ...optional },
  ];
  return { type: { type: 'array', items: { type: 'record', name, fields } }, default: [] };
}

function toAvroElementSchema(field: DescField, declared: Set<string>): AvroFieldSchema {
  if (field.message !== undefined) return { type: toAvroNamedType(field.message, declared) };
  if (field.enum !== undefined) {
    return { type: toAvroNamedType(field.enum, declared), default: field.enum.values[0]?.name };
  }
  return toAvroScalarSchema(field.scalar);
}

function toAvroScalarSchema(scalar: ScalarType): AvroFieldSchema {
  const name = ScalarType[scalar].toLowerCase();
  if (name === 'string') return { type: { type: 'string', 'avro.java.string': 'String' }, default: '' };
  if (name === 'bytes') return { type: 'bytes', default: '' };
  if (name === 'bool') return { type: 'boolean', default: false };
  if (name.endsWith('32')) return { type: 'int', default: 0 };
  return { type: name.endsWith('64') ? 'long' : name, default: 0 };
}

function javaClassNameOf({ name, parent, file }: DescMessage | DescEnum): string {
  return [...(parent === undefined ? javaPackageAndOuterClass(file) : [javaClassNameOf(parent)]), name]
    .filter((part) => part !== '')
    .join('.');
}

function javaPackageAndOuterClass({ name, proto }: DescFile): string[] {
  const { javaPackage = '', javaOuterClassname = '', javaMultipleFiles = false } = proto.options ?? {};
  const outerClass = javaOuterClassname === '' ? pascalCase(name.replace(/.*\//, '')) : javaOuterClassname;
  return [javaPackage === '' ? proto.package : javaPackage, javaMultipleFiles ? '' : outerClass];
}

function pascalCase(name: string): string {
  return name.replace(/(?:^|[_-]+)(.)/g, (_, letter: string) => letter.toUpperCase());
}
