// Describes a Protobuf message as Java's `Schema.PROTOBUF` does: as an Avro record with the names of the generated Java
// classes. The broker compares these records to check compatibility.
import { ScalarType, type DescEnum, type DescField, type DescFile, type DescMessage } from '@bufbuild/protobuf';
import { FieldDescriptorProto_Label as Label, FieldDescriptorProto_Type as FieldType } from '@bufbuild/protobuf/wkt';
import type { SchemaInfo } from '../core/message/schema-info.js';

interface FieldSchema {
  readonly type: unknown;
  readonly default?: unknown;
}

export function protobufSchema(message: DescMessage): SchemaInfo {
  const fields = message.proto.field.map(({ number, name, type, label }) => ({
    number,
    name,
    type: FieldType[type],
    label: `LABEL_${Label[label]}`,
    definition: null,
  }));
  return {
    type: 'protobuf',
    definition: JSON.stringify(namedType(message, new Set())),
    properties: { __PARSING_INFO__: JSON.stringify(fields) },
  };
}

function namedType(type: DescMessage | DescEnum, declared: Set<string>): unknown {
  const name = javaName(type);
  if (declared.has(name)) return name;
  declared.add(name);
  if (type.kind === 'enum') return { type: 'enum', name, symbols: type.values.map((value) => value.name) };
  return {
    type: 'record',
    name,
    fields: type.fields.map((field) => ({ name: field.name, ...fieldSchema(field, declared) })),
  };
}

function fieldSchema(field: DescField, declared: Set<string>): FieldSchema {
  const element = elementSchema(field, declared);
  if (field.fieldKind === 'list') return { type: { type: 'array', items: element.type }, default: [] };
  if (field.proto.label === Label.REQUIRED) return { type: element.type };
  const optional = field.message === undefined ? element : { type: ['null', element.type], default: null };
  if (field.fieldKind !== 'map') return optional;
  const name = `${javaName(field.parent)}.${pascalCase(field.name)}Entry`;
  const fields = [
    { name: 'key', ...scalarSchema(field.mapKey) },
    { name: 'value', ...optional },
  ];
  return { type: { type: 'array', items: { type: 'record', name, fields } }, default: [] };
}

function elementSchema(field: DescField, declared: Set<string>): FieldSchema {
  if (field.message !== undefined) return { type: namedType(field.message, declared) };
  if (field.enum !== undefined) return { type: namedType(field.enum, declared), default: field.enum.values[0]?.name };
  return scalarSchema(field.scalar);
}

function scalarSchema(scalar: ScalarType): FieldSchema {
  const name = ScalarType[scalar].toLowerCase();
  if (name === 'string') return { type: { type: 'string', 'avro.java.string': 'String' }, default: '' };
  if (name === 'bytes') return { type: 'bytes', default: '' };
  if (name === 'bool') return { type: 'boolean', default: false };
  if (name.endsWith('32')) return { type: 'int', default: 0 };
  return { type: name.endsWith('64') ? 'long' : name, default: 0 };
}

function javaName({ name, parent, file }: DescMessage | DescEnum): string {
  return [...(parent === undefined ? javaScope(file) : [javaName(parent)]), name]
    .filter((part) => part !== '')
    .join('.');
}

function javaScope({ name, proto }: DescFile): string[] {
  const { javaPackage = '', javaOuterClassname = '', javaMultipleFiles = false } = proto.options ?? {};
  const outerClass = javaOuterClassname === '' ? pascalCase(name.replace(/.*\//, '')) : javaOuterClassname;
  return [javaPackage === '' ? proto.package : javaPackage, javaMultipleFiles ? '' : outerClass];
}

function pascalCase(name: string): string {
  return name.replace(/(?:^|[_-]+)(.)/g, (_, letter: string) => letter.toUpperCase());
}
