// Checks a value and writes it as Avro in one pass, with a function for each type. A part that needs a decision, such as
// one of several similar records or a validator's default, goes through `AvroBinarySerializer`, which gives the same bytes.
import type { AvroField, AvroRecord, AvroType } from '../core/message/schemas/avro-schema.js';
import { checkWellFormed } from '../core/message/codec.js';
import { AvroBinarySerializer, payloadPrefixBytesOf } from './avro-binary.js';
import { AvroOutput } from './avro-output.js';
import { findNamedBranch } from './named-unions.js';
import type { RecordSchema } from './record-schema.js';
import { FieldError, asFields, fieldValueOrDefault, toAvro, type Fields } from './record-values.js';
import { checkFitsFloat, scalarConverterFor } from './scalar-values.js';
import { createSoleRecordFinder } from './sole-record.js';
import { conversionCost } from './union-branches.js';
import { ValidatorDefault } from './validator-defaults.js';

/** @throws TypeError if the value does not have the type. */
type Write = (value: unknown, output: AvroOutput) => void;

interface FieldWriter {
  readonly name: string;
  readonly write: Write;
  /** Receives the whole record. */
  readonly writeMissing: Write;
}

type AvroUnion = Extract<AvroType, { type: 'union' }>;
type AvroCollection = Extract<AvroType, { type: 'array' | 'map' }>;

/** This writer needs less stack than the reader. The general conversion rejects a value before it is too deep to read. */
const MAX_RECORD_DEPTH = 64;
/** A larger buffer is not kept for the next value. */
const MAX_SPARE_BYTES = 1024 * 1024;
/** Undefined while it is in use, because a getter or a default may encode another value. */
let spareOutput: AvroOutput | undefined;

export function createAvroWriter({ schema, rootType }: RecordSchema): (value: unknown) => Uint8Array {
  let write: Write | undefined;
  const prefixBytes = payloadPrefixBytesOf(schema);
  return (value) => {
    // Many codecs only read.
    write ??= new WriterFactory().writerFor(rootType);
    const output = spareOutput ?? new AvroOutput();
    spareOutput = undefined;
    if (prefixBytes !== 0) output.writeFixed(Buffer.alloc(prefixBytes));
    write(value, output);
    const bytes = output.take();
    if (output.capacity <= MAX_SPARE_BYTES) spareOutput = output;
    return bytes;
  };
}

class WriterFactory {
  readonly #writerByRecord: Map<AvroRecord, Write> = new Map();

  writerFor(type: AvroType): Write {
    if (type.type === 'union') return this.#unionWriter(type);
    if (type.type === 'record') return this.#writerByRecord.get(type) ?? this.#recordWriter(type);
    if (!('items' in type)) return scalarWriter(type);
    return type.type === 'array' ? this.#arrayWriter(type) : this.#mapWriter(type);
  }

  #recordWriter(type: AvroRecord): Write {
    const writers: FieldWriter[] = [];
    const writeInGeneral = generalWriter(type);
    const writeRecord: Write = (value, output) => {
      if (output.recordDepth === MAX_RECORD_DEPTH) return writeInGeneral(value, output);
      const fields = asFields(value);
      output.recordDepth += 1;
      for (const { name, write, writeMissing } of writers) {
        const part = fields[name];
        if (part === undefined || typeof part === 'function') writeMissing(fields, output);
        else writePart(name, part, write, output);
      }
      output.recordDepth -= 1;
    };
    // A field may have the type of its own record.
    this.#writerByRecord.set(type, writeRecord);
    for (const field of type.fields) {
      const write = this.writerFor(field.type);
      writers.push({ name: field.name, write, writeMissing: missingFieldWriter(type, field, write) });
    }
    return writeRecord;
  }

  #arrayWriter(type: AvroCollection): Write {
    const writeItem = this.writerFor(type.items);
    const writeInGeneral = generalWriter(type);
    return (value, output) => {
      if (!Array.isArray(value) || value.includes(undefined)) return writeInGeneral(value, output);
      const { length } = value;
      if (length > 0) output.writeInt(length);
      for (let index = 0; index < length; index++) writePart(index, value[index], writeItem, output);
      output.writeInt(0);
    };
  }

  #mapWriter(type: AvroCollection): Write {
    const writeItem = this.writerFor(type.items);
    const writeInGeneral = generalWriter(type);
    return (value, output) => {
      const map = asFields(value);
      const keys = Object.keys(map);
      const items = keys.map((key) => map[key]);
      if (items.includes(undefined)) return writeInGeneral(value, output);
      if (keys.length > 0) output.writeInt(keys.length);
      for (let index = 0; index < keys.length; index++) {
        const key = keys[index] as string;
        if (!output.tryWriteShortText(key)) output.writeString(key);
        writePart(key, items[index], writeItem, output);
      }
      // The error of an item comes first, as in the general conversion.
      for (const key of keys) checkWellFormed(key);
      output.writeInt(0);
    };
  }

  #unionWriter(union: AvroUnion): Write {
    const { branches } = union;
    const writers = branches.map((branch) => this.writerFor(branch));
    const nullIndex = branches.findIndex(({ type }) => type === 'null');
    const findBranch = createBranchFinder(union);
    const writeInGeneral = generalWriter(union);
    return (given, output) => {
      const value = given ?? null;
      if (value === null && nullIndex >= 0) return output.writeInt(nullIndex);
      const index = findBranch(value);
      if (index < 0) return writeInGeneral(value, output);
      output.writeInt(index);
      (writers[index] as Write)(value, output);
    };
  }
}

/** @returns a function that gives the index of a value's branch, or -1 if the branches must be compared */
function createBranchFinder(union: AvroUnion): (value: unknown) => number {
  const { branches } = union;
  const [first, second] = branches.filter(({ type }) => type !== 'null');
  if (first !== undefined && second === undefined) {
    const index = branches.indexOf(first);
    return () => index;
  }
  if (branches.some(({ type }) => type === 'record')) {
    const findSoleRecord = createSoleRecordFinder(branches);
    return (value) => branches.indexOf((findNamedBranch(value, union) ?? findSoleRecord(value)) as AvroType);
  }
  // No branch ranks above the first one that takes a scalar unchanged.
  const scalars = branches.flatMap((type, index) =>
    type.type === 'null' || 'items' in type ? [] : { type, index, converter: scalarConverterFor(type) },
  );
  return (value) => {
    if (typeof value === 'object') return -1;
    for (const { type, index, converter } of scalars) {
      if (converter.toAvro(value, type) !== undefined && conversionCost(value, type) === 0) return index;
    }
    return -1;
  };
}

function writePart(name: string | number, part: unknown, write: Write, output: AvroOutput): void {
  try {
    write(part, output);
  } catch (error) {
    throw new FieldError(name, error);
  }
}

function missingFieldWriter(record: AvroRecord, field: AvroField, write: Write): Write {
  if (field.default instanceof ValidatorDefault) return generalWriter({ ...record, fields: [field] });
  const isNull = field.aliases.length === 0 && (field.default ?? null) === null;
  return (fields, output) =>
    writePart(field.name, isNull ? null : fieldValueOrDefault(fields as Fields, field), write, output);
}

function generalWriter(type: AvroType): Write {
  let serializer: AvroBinarySerializer | undefined;
  return (value, output) => {
    serializer ??= new AvroBinarySerializer({ rootType: type });
    output.writeFixed(serializer.encode(value));
  };
}

function writeText(text: string, output: AvroOutput): void {
  if (!output.tryWriteShortText(text)) output.writeString(checkWellFormed(text));
}

/** A value that is already in Avro's form skips its conversion. */
function scalarWriter(type: AvroType): Write {
  const converter = scalarConverterFor(type);
  // The second call throws the error.
  const convert = (value: unknown): unknown => converter.toAvro(value, type) ?? toAvro(value, type);
  switch (type.type) {
    case 'string':
      return (value, output) => writeText(typeof value === 'string' ? value : (convert(value) as string), output);
    case 'boolean':
      return (value, output) => output.writeBoolean(convert(value) as boolean);
    case 'int':
      return (value, output) => output.writeInt(convert(value) as number);
    case 'long':
      return (value, output) =>
        output.writeLong((Number.isSafeInteger(value) ? value : convert(value)) as number | bigint);
    case 'float':
      return (value, output) =>
        output.writeFloat(checkFitsFloat(typeof value === 'number' ? value : (convert(value) as number)));
    case 'double':
      return (value, output) => output.writeDouble(typeof value === 'number' ? value : (convert(value) as number));
    case 'bytes':
      return (value, output) => output.writeBytes(convert(value) as Buffer);
    case 'fixed':
      return (value, output) => output.writeFixed(convert(value) as Buffer);
    case 'enum':
      return (value, output) => output.writeInt(type.symbols.indexOf(convert(value) as string));
    case 'null':
    case 'array':
    case 'map':
    case 'record':
    case 'union':
      // Only `null` gets here, and it has no bytes.
      return (value) => void convert(value);
  }
}
