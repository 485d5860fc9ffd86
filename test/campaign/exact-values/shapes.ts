// Generates schemas, as an Avro definition and as a validator, with valid and nearly valid values.
import { z } from 'zod';

export interface Shape {
  readonly avro: unknown;
  readonly validator: z.ZodType;
  /** Branches of one kind cannot share a union. */
  readonly kind: string;
  /** @param spoils whether one part is only nearly valid. */
  value(spoils: boolean): unknown;
}

interface Scalar extends Pick<Shape, 'avro' | 'kind'> {
  readonly validator?: z.ZodType;
  readonly valid: readonly unknown[];
  readonly nearlyValid: readonly unknown[];
}

/** A number that only JSON text can hold. Codecs receive its digits as a string. */
export class Digits {
  constructor(readonly text: string) {}
}

export const SCALARS = {
  string: {
    avro: 'string',
    kind: 'string',
    validator: z.string(),
    valid: ['', 'José 😀', '123', 'QUJD', '2025-02-30T00:00:00Z', '1.000000000000000001'],
    nearlyValid: ['half \uD83D', { base64: 'QUJD' }, new Digits('98765432109876.5432'), new Digits('1e400')],
  },
  boolean: { avro: 'boolean', kind: 'boolean', validator: z.boolean(), valid: [true, false], nearlyValid: [0, 'true'] },
  int: {
    avro: 'int',
    kind: 'int',
    validator: z.int32(),
    valid: [0, -1, 2 ** 31 - 1, -(2 ** 31)],
    nearlyValid: [2 ** 31, 19.99 * 100, '7', new Digits('1.0000000000000000001')],
  },
  long: {
    avro: 'long',
    kind: 'long',
    validator: z.bigint(),
    valid: [0n, 2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 63n), 1234567890123456789n],
    nearlyValid: [2n ** 63n, 2 ** 53 + 2, 1.5, '9007199254740993', 16_777_217],
  },
  float: { avro: 'float', kind: 'float', valid: [0.5, -1024, 2 ** 100], nearlyValid: [1e300, '0.5'] },
  double: {
    avro: 'double',
    kind: 'double',
    validator: z.number(),
    valid: [0.1, 1e21, 5e-324, -1.7976931348623157e308, 3],
    nearlyValid: [NaN, Infinity, '0.1', new Digits('1e400')],
  },
  bytes: {
    avro: 'bytes',
    kind: 'bytes',
    valid: [Buffer.alloc(0), Buffer.of(0, 255, 128)],
    nearlyValid: ['QUJD', 'QUJ!', [1, 2]],
  },
  decimal: {
    avro: { type: 'bytes', logicalType: 'decimal', precision: 20, scale: 4 },
    kind: 'bytes',
    valid: ['19.9000', '-0.0001', '9876543210987654.3219'],
    nearlyValid: ['0.00001', '98765432109876543.0000', '1,5', 0.1 + 0.2, 19.9, new Digits('98765432109876.5432')],
  },
  date: {
    avro: { type: 'int', logicalType: 'date' },
    kind: 'int',
    valid: ['2024-02-29', '0001-01-01', '1969-12-31'],
    nearlyValid: ['2025-02-29', '2025-3-1', '2025-03-01T10:00:00Z'],
  },
  timestamp: {
    avro: { type: 'long', logicalType: 'timestamp-millis' },
    kind: 'long',
    validator: z.date(),
    valid: [new Date(0), new Date(-1), new Date('2025-03-01T10:00:00.123Z')],
    nearlyValid: [
      '2025-02-30T00:00:00Z',
      '2025-03-01T10:00:00',
      '0001-01-01 00:00:00',
      '2025-03-01T10:00:00+09:00',
      new Date(NaN),
      new Digits('1740823200000.0'),
    ],
  },
} satisfies Record<string, Scalar>;

/** Few names, so that the records of a union overlap. */
const FIELD_NAMES = ['fa', 'fb', 'fc'];

export class ShapeGenerator {
  /** Whether a union has several branches besides null. JSON cannot tell some of them apart. */
  hasChoice = false;
  readonly #random: () => number;
  readonly #scalars: readonly Scalar[];
  #recordCount = 0;

  /** @param isDerived whether to use only the types that a validator can express. */
  constructor(random: () => number, isDerived: boolean) {
    this.#random = random;
    this.#scalars = Object.values<Scalar>(SCALARS).filter(({ validator }) => !isDerived || validator !== undefined);
  }

  pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.#random() * items.length)] as T;
  }

  record(depth: number): Shape {
    const name = `R${this.#recordCount++}`;
    const required = this.pick(FIELD_NAMES);
    const fields = FIELD_NAMES.filter((field) => field === required || this.#random() < 0.5).map((field) => ({
      field,
      shape: this.#any(depth - 1),
      isOptional: this.#random() < 0.4,
    }));
    return {
      kind: name,
      avro: {
        type: 'record',
        name,
        fields: fields.map(({ field, shape, isOptional }) =>
          isOptional
            ? { name: field, type: ['null', shape.avro].flat(), default: null }
            : { name: field, type: shape.avro },
        ),
      },
      validator: z.object(
        Object.fromEntries(
          fields.map(({ field, shape, isOptional }) => [
            field,
            isOptional ? shape.validator.nullish() : shape.validator,
          ]),
        ),
      ),
      value: (spoils) => {
        const spoiled = spoils ? this.pick(fields) : undefined;
        return Object.fromEntries(
          fields.flatMap((each) => {
            if (each === spoiled || !each.isOptional || this.#random() < 0.5) {
              return [[each.field, each.shape.value(each === spoiled)]];
            }
            return this.#random() < 0.5 ? [[each.field, null]] : [];
          }),
        );
      },
    };
  }

  #any(depth: number): Shape {
    if (this.#random() > 0.35) return this.#single(depth);
    const candidates = [0, 1, 2].map(() =>
      depth > 0 && this.#random() < 0.6 ? this.record(depth) : this.#single(depth),
    );
    const branches = [...new Map(candidates.map((shape) => [shape.kind, shape])).values()];
    if (branches.length === 1) return this.pick(branches);
    this.hasChoice = true;
    return {
      kind: 'union',
      avro: branches.map(({ avro }) => avro),
      validator: z.union(branches.map(({ validator }) => validator)),
      value: (spoils) => this.pick(branches).value(spoils),
    };
  }

  #single(depth: number): Shape {
    const kind = depth > 0 ? this.pick(['scalar', 'scalar', 'record', 'array', 'map']) : 'scalar';
    if (kind === 'record') return this.record(depth);
    if (kind === 'scalar') {
      const { valid, nearlyValid, validator = z.never(), ...scalar } = this.pick(this.#scalars);
      return { ...scalar, validator, value: (spoils) => this.pick(spoils ? nearlyValid : valid) };
    }
    const item = this.#any(depth - 1);
    return kind === 'array'
      ? {
          kind,
          avro: { type: kind, items: item.avro },
          validator: z.array(item.validator),
          value: (spoils) => [item.value(false), item.value(spoils)],
        }
      : {
          kind,
          avro: { type: kind, values: item.avro },
          validator: z.record(z.string(), item.validator),
          value: (spoils) => ({ [this.pick(['fa', 'other'])]: item.value(spoils) }),
        };
  }
}
