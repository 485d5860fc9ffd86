// Builds random Zod validators and valid inputs for them.
import { z } from 'zod';
import { scattered } from '../../support/seeded.js';

export interface Shape {
  readonly validator: z.ZodType;
  readonly sample: () => unknown;
}

const ISO_TIME = '2024-02-29T23:59:59.000Z';
const isoCodec = z.codec(z.iso.datetime(), z.date(), {
  decode: (text) => new Date(text),
  encode: (date) => date.toISOString(),
});
const LEAVES: readonly (readonly [z.ZodType, ...unknown[]])[] = [
  [z.string(), '', 'naïve 🚚', '17', 'Infinity'],
  [z.string().trim(), ' padded '],
  [z.number(), 0, -2.5, 1e300],
  [z.number().catch(1), 4],
  [z.int(), Number.MIN_SAFE_INTEGER, 3],
  [z.int32(), 2 ** 31 - 1],
  [z.bigint(), 1n, -(2n ** 63n)],
  [z.boolean(), true, false],
  [z.date(), new Date(-1), new Date(ISO_TIME)],
  [z.coerce.date(), ISO_TIME],
  [z.enum(['OPEN', 'DONE']), 'OPEN', 'DONE'],
  [z.enum(['on-hold', 'done']), 'on-hold'],
  [z.literal('v2'), 'v2'],
  [z.literal([1, 2]), 1, 2],
  [z.stringbool(), 'on', '0'],
  [isoCodec, ISO_TIME],
  // JSON can tell these branches apart. The schema reference lists the untagged unions for which it cannot.
  [z.union([z.string(), z.number(), z.array(z.boolean())]), '1', 1, [true]],
];

export class RandomValidators {
  /** Whether a validator has a transform that cannot be reversed, so that its default may have no input. */
  hasOneWayTransform = false;
  readonly #random: () => number;

  constructor(seed: number) {
    this.#random = scattered(seed);
  }

  object(depth = 0, tag?: string): Shape {
    const fields = ['a', 'b', 'c']
      .slice(this.#pick([0, 1, 2]))
      .map((name): [string, Shape] => [name, this.#modified(this.#any(depth + 1), true)]);
    if (tag !== undefined) fields.push(['kind', { validator: z.literal(tag), sample: () => tag }]);
    return {
      validator: z.object(Object.fromEntries(fields.map(([name, { validator }]) => [name, validator]))),
      sample: () =>
        Object.fromEntries(
          fields.map(([name, { sample }]) => [name, sample()] as const).filter(([, value]) => value !== undefined),
        ),
    };
  }

  #any(depth: number): Shape {
    const kind = depth > 2 || this.#random() < 0.6 ? 'leaf' : this.#pick(['object', 'array', 'map', 'variants']);
    if (kind === 'leaf') return this.#leaf();
    if (kind === 'object') return this.object(depth);
    if (kind === 'variants') {
      const x = this.object(depth, 'x');
      const y = this.object(depth, 'y');
      const validator = z.discriminatedUnion('kind', [x.validator as z.ZodObject, y.validator as z.ZodObject]);
      return { validator, sample: () => this.#pick([x, y]).sample() };
    }
    const { validator, sample } = this.#modified(this.#any(depth + 1), false);
    const items = () => Array.from({ length: this.#pick([0, 1, 2]) }, sample);
    if (kind === 'array') return { validator: z.array(validator), sample: items };
    return { validator: z.record(z.string(), validator), sample: () => Object.fromEntries(items().entries()) };
  }

  #leaf(): Shape {
    if (this.#random() < 0.03) {
      this.hasOneWayTransform = true;
      return { validator: z.number().transform((count) => count + 1), sample: () => 1 };
    }
    const [validator, ...inputs] = this.#pick(LEAVES);
    return { validator, sample: () => this.#pick(inputs) };
  }

  /** Stacks any number of modifiers. Only a field can be optional. */
  #modified(shape: Shape, isField: boolean): Shape {
    if (this.#random() < 0.5) return shape;
    const { validator: inner, sample } = shape;
    const input = sample();
    const choices: [() => z.ZodType, unknown][] = [[() => inner.nullable(), null]];
    if (isField) choices.push([() => inner.optional(), undefined]);
    if (input !== undefined) {
      choices.push([() => inner.default(inner.parse(input)), undefined], [() => inner.prefault(input), undefined]);
    }
    const [create, added] = this.#pick(choices);
    return this.#modified({ validator: create(), sample: () => (this.#random() < 0.4 ? added : sample()) }, isField);
  }

  #pick<T>(list: readonly T[]): T {
    return list[Math.floor(this.#random() * list.length)] as T;
  }
}
