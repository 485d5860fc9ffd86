// Reads and writes Avro's binary encoding with avsc. Avro data contains no names, so avsc receives the schema with generated
// ones: it rejects some names and defaults that Java and Python register, and it compiles names into code.
import avsc from 'avsc';
import { AVRO_OFFSET_PROPERTY } from '../core/message/schema-info.js';
import type { AvroType } from '../core/message/avro-schema.js';
import type { RecordSchema } from './record-schema.js';
import { convert, toAvro, type ValueBuilder } from './record-values.js';
import { asBuffer } from './scalar-values.js';

/** An element of an array or map. A map has the encoding of an array of pairs, in which no key is special to JavaScript. */
export interface BinaryItem {
  readonly key?: string | undefined;
  readonly item: unknown;
}

export interface BinaryMap {
  readonly entries: readonly BinaryItem[];
}

const LONG: avsc.Type = avsc.types.LongType.__with({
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
const MAX_EMPTY_ITEMS = 10_000;
let remainingItemBudget = 0;

/**
 * A field without bytes that counts the items of the payload being read. avsc trusts the length of an array, so a few
 * corrupt bytes would otherwise exhaust the memory of the worker.
 */
class ItemCounter extends avsc.types.LogicalType {
  protected override _fromValue(): null {
    if (--remainingItemBudget < 0)
      throw new RangeError('an array or map declares more items than the payload can hold');
    return null;
  }

  protected override _toValue(): null {
    return null;
  }
}

/** The generated name of a record field or an enum symbol. */
export function memberName(index: number): string {
  return `m${index}`;
}

export class AvroBinary {
  readonly root: AvroType;
  readonly #names: Map<AvroType, string> = new Map();
  readonly #type: avsc.Type;
  readonly #offset: number;
  readonly builder: ValueBuilder = {
    scalar(value, type) {
      const converted = toAvro(value, type);
      return type.type === 'enum' ? memberName(type.symbols.indexOf(converted as string)) : converted;
    },
    record: (values) => Object.fromEntries(values.map((value, index) => [memberName(index), value])),
    array: (items) => items.map((item) => ({ item, counter: null })),
    map: (items) => ({ entries: Object.entries(items).map(([key, item]) => ({ key, item, counter: null })) }),
    branch: (value, type) => ({ [this.branchName(type)]: value }),
  };

  constructor({ root, schema }: RecordSchema) {
    this.root = root;
    this.#offset = Number(schema.properties?.[AVRO_OFFSET_PROPERTY] ?? 0);
    const options = { wrapUnions: true, registry: { long: LONG }, logicalTypes: { counter: ItemCounter } };
    this.#type = avsc.Type.forSchema(this.#declare(root) as avsc.Schema, options);
  }

  encode(value: unknown): Uint8Array {
    return this.write(convert(value, this.root, this.builder));
  }

  /** Encodes avsc's representation. @param original supplies the bytes before the record, which are zero otherwise. */
  write(stored: unknown, original?: Uint8Array): Uint8Array {
    const record = this.#type.toBuffer(stored);
    if (this.#offset === 0) return record;
    return Buffer.concat([original?.subarray(0, this.#offset) ?? Buffer.alloc(this.#offset), record]);
  }

  /** Returns avsc's representation; see `avroReader`. */
  decode(bytes: Uint8Array): unknown {
    remainingItemBudget = bytes.length + MAX_EMPTY_ITEMS;
    return this.#type.fromBuffer(asBuffer(this.#offset === 0 ? bytes : bytes.subarray(this.#offset)));
  }

  /** The property that holds a union's value if it has this type. */
  branchName(type: AvroType): string {
    return this.#names.get(type) ?? type.type;
  }

  #newName(declared: AvroType): string {
    const name = `T${this.#names.size}`;
    this.#names.set(declared, name);
    return name;
  }

  #declare(declared: AvroType): unknown {
    const { type } = declared;
    if (type === 'union') return declared.branches.map((branch) => this.#declare(branch));
    if (type === 'array' || type === 'map') {
      const counter = { name: 'counter', type: { type: 'null', logicalType: 'counter' } };
      const key = type === 'map' ? [{ name: 'key', type: 'string' }] : [];
      const fields = [...key, { name: 'item', type: this.#declare(declared.items) }, counter];
      const list = { type: 'array', items: { type: 'record', fields } };
      // A union may hold a map and an array, but not two arrays.
      return type === 'array'
        ? list
        : { type: 'record', name: this.#newName(declared), fields: [{ name: 'entries', type: list }] };
    }
    if (type !== 'record' && type !== 'enum' && type !== 'fixed') return type;
    if (this.#names.has(declared)) return this.branchName(declared);
    const name = this.#newName(declared);
    if (type === 'fixed') return { type, name, size: declared.size };
    if (type === 'enum') return { type, name, symbols: declared.symbols.map((_, index) => memberName(index)) };
    const fields = declared.fields.map((field, index) => ({
      name: memberName(index),
      type: this.#declare(field.type),
    }));
    return { type, name, fields };
  }
}
