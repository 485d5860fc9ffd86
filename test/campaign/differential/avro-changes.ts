// Random Avro types, and random changes to one place in them.

interface Named {
  readonly name: string;
  readonly aliases?: readonly string[];
}

interface Field extends Named {
  readonly type: Avro;
  readonly default?: unknown;
}

export type AvroRecord = Named & { readonly type: 'record'; readonly fields: readonly Field[] };

type Avro =
  | string
  | Avro[]
  | AvroRecord
  | (Named & { readonly type: 'enum'; readonly symbols: readonly string[] })
  | (Named & { readonly type: 'fixed'; readonly size: number })
  | { readonly type: 'array'; readonly items: Avro }
  | { readonly type: 'map'; readonly values: Avro };

const PRIMITIVE_DEFAULTS: Readonly<Record<string, unknown>> = {
  int: 0,
  long: 0,
  float: 0,
  double: 0,
  string: '',
  bytes: '',
  boolean: false,
};
const MAX_DEPTH = 3;

export class AvroChanges {
  readonly #random: () => number;
  #names = 0;

  constructor(random: () => number) {
    this.#random = random;
  }

  record(depth = 0): AvroRecord {
    const fields = Array.from({ length: this.#pick([1, 2]) }, () => this.#field(depth));
    return { type: 'record', name: this.#newName('R'), fields };
  }

  changed(record: AvroRecord, depth = 0): AvroRecord {
    const { fields } = record;
    const at = Math.floor(this.#random() * fields.length);
    const field = fields[at];
    const added = (): AvroRecord => ({ ...record, fields: [...fields, this.#field(depth)] });
    if (field === undefined) return added();
    const inside = (): AvroRecord => {
      const type = this.#changedType(field.type, depth + 1);
      return {
        ...record,
        fields: fields.with(at, { ...field, type, ...('default' in field && { default: defaultOf(type) }) }),
      };
    };
    return this.#pick([
      ...[inside, inside, inside, inside, inside, added],
      () => ({ ...record, fields: fields.toSpliced(at, 1) }),
      () => ({ ...record, fields: fields.with(at, this.#renamed(field)) }),
      () => this.#renamed(record),
    ])();
  }

  #changedType(type: Avro, depth: number): Avro {
    if (Array.isArray(type)) return this.#changedUnion(type, depth);
    if (this.#random() < 0.15) return ['null', type];
    if (typeof type === 'string') return this.#primitive();
    switch (type.type) {
      case 'record':
        return this.#random() < 0.3 ? this.#renamed(type) : this.changed(type, depth);
      case 'enum':
        return this.#pick([
          { ...type, symbols: [...type.symbols, this.#newName('S')] },
          { ...type, symbols: [this.#newName('S'), ...type.symbols.slice(2)] },
          this.#renamed(type),
        ]);
      case 'fixed':
        return this.#pick([{ ...type, size: type.size + 1 }, this.#renamed(type), this.#renamed(type)]);
      case 'array':
        return { ...type, items: this.#changedType(type.items, depth) };
      case 'map':
        return { ...type, values: this.#changedType(type.values, depth) };
    }
  }

  #changedUnion(branches: Avro[], depth: number): Avro {
    const last = branches.at(-1)!;
    const inside = (): Avro[] => [...branches.slice(0, -1), ...[this.#changedType(last, depth)].flat()];
    const changed = this.#pick([inside, inside, inside, () => [...branches, this.#primitive()], () => [last]])();
    return changed.length === 1 ? changed[0]! : [...new Set(changed)];
  }

  #type(depth: number): Avro {
    if (depth >= MAX_DEPTH) return this.#primitive();
    return this.#pick<() => Avro>([
      () => this.#primitive(),
      () => this.record(depth),
      () => ({ type: 'enum', name: this.#newName('E'), symbols: [this.#newName('S'), this.#newName('S')] }),
      () => ({ type: 'fixed', name: this.#newName('F'), size: 2 }),
      () =>
        this.#pick<Avro>([
          { type: 'array', items: this.#type(depth + 1) },
          { type: 'map', values: this.#type(depth + 1) },
        ]),
      () => ['null', this.record(depth)],
      () => [...new Set(['null', this.#type(depth)].flat())],
    ])();
  }

  #field(depth: number): Field {
    const type = this.#type(depth + 1);
    return { name: this.#newName('f'), type, ...(this.#random() < 0.5 && { default: defaultOf(type) }) };
  }

  /** Names never return, so no two schemas differ only in aliases, which Pulsar would count as one version. */
  #renamed<T extends Named>(named: T): T {
    const { name } = named;
    const isField = name.startsWith('f');
    const other = this.#newName(isField ? 'f' : 'T');
    const moved = isField ? other : `${this.#newName('n')}.${name.split('.').at(-1)}`;
    return { ...named, ...this.#pick([{ name: other }, { name: moved }, { name: other, aliases: [name] }]) };
  }

  #primitive(): string {
    return this.#pick(Object.keys(PRIMITIVE_DEFAULTS));
  }

  #newName(prefix: string): string {
    return `${prefix}${(this.#names += 1)}`;
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.#random() * choices.length)]!;
  }
}

function defaultOf(type: Avro): unknown {
  if (Array.isArray(type)) return defaultOf(type[0]!);
  if (typeof type === 'string') return PRIMITIVE_DEFAULTS[type] ?? null;
  if (type.type === 'record') {
    return Object.fromEntries(type.fields.map((field) => [field.name, defaultOf(field.type)]));
  }
  if (type.type === 'enum') return type.symbols[0];
  if (type.type === 'fixed') return 'x'.repeat(type.size);
  return type.type === 'array' ? [] : {};
}
