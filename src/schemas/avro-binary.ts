// Reads and writes Avro's binary encoding with avsc. Avro data contains no names, so avsc receives the schema with generated
// ones: it rejects some names and defaults that Java and Python register, and it compiles names into code.
import avsc from 'avsc';
import { AVRO_OFFSET_PROPERTY, type SchemaInfo } from '../core/message/schemas/schema-info.js';
import type { AvroType } from '../core/message/schemas/avro-schema.js';
import { checkWellFormed } from '../core/message/codec.js';
import { convertValue, toAvro, type ValueBuilder } from './record-values.js';
import { asBuffer, checkFitsFloat } from './scalar-values.js';

/** An element of an array or map. A map has the encoding of an array of pairs, in which no key is special to JavaScript. */
export interface AvscCollectionItem {
  readonly key?: string | undefined;
  readonly item: unknown;
}

export interface AvscMap {
  readonly entries: readonly AvscCollectionItem[];
}

const BIGINT_LONG_TYPE: avsc.Type = avsc.types.LongType.__with({
  fromBuffer: (bytes: Buffer) => bytes.readBigInt64LE(),
  toBuffer(value: bigint) {
    const bytes = Buffer.allocUnsafe(8);
    bytes.writeBigInt64LE(value);
    return bytes;
  },
  fromJSON: BigInt,
  toJSON: Number,
  isValid: (value: unknown) => typeof value === 'bigint',
  compare: (a: bigint, b: bigint) => Math.sign(Number(a - b)),
});

/** Items normally take at least one byte. This allows for those that take none, such as empty records. */
const MAX_ZERO_BYTE_ITEMS = 10_000;
let remainingDecodableItems = 0;

/**
 * A field without bytes that counts the items of the payload being read. avsc trusts the length of an array, so a few
 * corrupt bytes would otherwise exhaust the memory of the worker.
 */
class ItemLimitLogicalType extends avsc.types.LogicalType {
  protected override _fromValue(): null {
    remainingDecodableItems -= 1;
    if (remainingDecodableItems < 0) {
      throw new RangeError('an array or map declares more items than the payload can hold');
    }
    return null;
  }

  protected override _toValue(): null {
    return null;
  }
}

/** The generated name of a record field or an enum symbol. */
export function generatedMemberName(index: number): string {
  return `m${index}`;
}

/** The number of bytes before the record. */
export function payloadPrefixBytesOf({ properties }: SchemaInfo): number {
  return Number(properties?.[AVRO_OFFSET_PROPERTY] ?? 0);
}

export class AvroBinarySerializer {
  readonly rootType: AvroType;
  readonly #generatedNameByType: Map<AvroType, string> = new Map();
  readonly #avscType: avsc.Type;
  readonly #payloadPrefixBytes: number;
  readonly avscValueBuilder: ValueBuilder = {
    buildScalar(value, type) {
      const converted = toAvro(value, type);
      if (type.type === 'string') checkWellFormed(converted as string);
      else if (type.type === 'float') checkFitsFloat(converted as number);
      return type.type === 'enum' ? generatedMemberName(type.symbols.indexOf(converted as string)) : converted;
    },
    buildRecord: (values) => Object.fromEntries(values.map((value, index) => [generatedMemberName(index), value])),
    buildArray: (items) => items.map((item) => ({ item, counter: null })),
    buildMap: (items) => ({
      entries: Object.entries(items).map(([key, item]) => ({ key: checkWellFormed(key), item, counter: null })),
    }),
    buildUnionBranch: (value, type) => ({ [this.unionBranchName(type)]: value }),
  };

  /** Without a `schema`, the serializer handles a part of a payload. */
  constructor({ rootType, schema }: { readonly rootType: AvroType; readonly schema?: SchemaInfo }) {
    this.rootType = rootType;
    this.#payloadPrefixBytes = schema === undefined ? 0 : payloadPrefixBytesOf(schema);
    const options = {
      wrapUnions: true,
      registry: { long: BIGINT_LONG_TYPE },
      logicalTypes: { counter: ItemLimitLogicalType },
    };
    this.#avscType = avsc.Type.forSchema(this.#toAvscSchema(rootType) as avsc.Schema, options);
  }

  encode(value: unknown): Uint8Array {
    return this.encodeAvscValue(convertValue(value, this.rootType, this.avscValueBuilder));
  }

  /** Encodes avsc's representation. @param original supplies the bytes before the record, which are zero otherwise. */
  encodeAvscValue(stored: unknown, original?: Uint8Array): Uint8Array {
    const record = this.#avscType.toBuffer(stored);
    if (this.#payloadPrefixBytes === 0) return record;
    return Buffer.concat([
      original?.subarray(0, this.#payloadPrefixBytes) ?? Buffer.alloc(this.#payloadPrefixBytes),
      record,
    ]);
  }

  /** Returns avsc's representation; see `createAvroReader`. */
  decode(bytes: Uint8Array): unknown {
    remainingDecodableItems = bytes.length + MAX_ZERO_BYTE_ITEMS;
    return this.#avscType.fromBuffer(
      asBuffer(this.#payloadPrefixBytes === 0 ? bytes : bytes.subarray(this.#payloadPrefixBytes)),
    );
  }

  /** The property that holds a union's value if it has this type. */
  unionBranchName(type: AvroType): string {
    return this.#generatedNameByType.get(type) ?? type.type;
  }

  #generateTypeName(declared: AvroType): string {
    const name = `T${this.#generatedNameByType.size}`;
    this.#generatedNameByType.set(declared, name);
    return name;
  }

  #toAvscSchema(declared: AvroType): unknown {
    const { type } = declared;
    if (type === 'union') return declared.branches.map((branch) => this.#toAvscSchema(branch));
    if (type === 'array' || type === 'map') {
      const counter = { name: 'counter', type: { type: 'null', logicalType: 'counter' } };
      const key = type === 'map' ? [{ name: 'key', type: 'string' }] : [];
      const fields = [...key, { name: 'item', type: this.#toAvscSchema(declared.items) }, counter];
      const list = { type: 'array', items: { type: 'record', fields } };
      // A union may hold a map and an array, but not two arrays.
      return type === 'array'
        ? list
        : { type: 'record', name: this.#generateTypeName(declared), fields: [{ name: 'entries', type: list }] };
    }
    if (type !== 'record' && type !== 'enum' && type !== 'fixed') return type;
    if (this.#generatedNameByType.has(declared)) return this.unionBranchName(declared);
    const name = this.#generateTypeName(declared);
    if (type === 'fixed') return { type, name, size: declared.size };
    if (type === 'enum') return { type, name, symbols: declared.symbols.map((_, index) => generatedMemberName(index)) };
    const fields = declared.fields.map((field, index) => ({
      name: generatedMemberName(index),
      type: this.#toAvscSchema(field.type),
    }));
    return { type, name, fields };
  }
}
