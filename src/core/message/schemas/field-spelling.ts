// Finds a field that a producer spells differently, such as `AmountCents` or `amount_cents` for `amountCents`. A reader would
// drop it as unknown, and apply the declared field's default.
import type { StandardJSONSchemaV1, StandardSchemaV1 } from '@standard-schema/spec';

interface SchemaNode {
  readonly $ref?: string;
  readonly $defs?: Readonly<Record<string, SchemaNode>>;
  readonly anyOf?: readonly SchemaNode[];
  readonly oneOf?: readonly SchemaNode[];
  readonly allOf?: readonly SchemaNode[];
  readonly properties?: Readonly<Record<string, SchemaNode>>;
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly items?: SchemaNode | boolean;
  readonly additionalProperties?: SchemaNode | boolean;
  /** Set if the validator's own code changes the value first, and may rename its fields. */
  isPreprocessed?: boolean;
}

interface Discriminator {
  readonly name: string;
  readonly values: ReadonlySet<unknown>;
}

interface ZodNode {
  readonly _zod: { readonly def: { readonly type: string; readonly in?: ZodNode } };
}

const LIBRARY_OPTIONS: Readonly<Record<string, Record<string, unknown>>> = {
  zod: {
    unrepresentable: 'any',
    override({ zodSchema: { _zod: zod }, jsonSchema }: { zodSchema: ZodNode; jsonSchema: SchemaNode }): void {
      const { _zod: first } = zod.def.in ?? {};
      if (first?.def.type === 'transform') jsonSchema.isPreprocessed = true;
    },
  },
  valibot: { errorMode: 'ignore' },
  arktype: { fallback: ({ base }: { readonly base: unknown }) => base },
};

const shapeBySchema: WeakMap<StandardSchemaV1, DeclaredShape> = new WeakMap();

export function isSameFieldName(a: string, b: string): boolean {
  return plainName(a) === plainName(b);
}

/** Completes a sentence that starts with the declared field. */
export function describeOtherSpelling(found: string): string {
  return `is missing, but the message has ${JSON.stringify(found)}; use the producer's name, or declare that field too`;
}

/** Describes the first such field of `value`. Finds none if the validator does not implement Standard JSON Schema. */
export function findMisspelledField(value: unknown, schema: StandardSchemaV1): string | undefined {
  return shapeBySchema.getOrInsertComputed(schema, shapeOf).findMisspelledField(value);
}

function plainName(name: string): string {
  return name.replaceAll('_', '').toLowerCase();
}

function shapeOf(schema: StandardSchemaV1): DeclaredShape {
  const { jsonSchema, vendor = '' } = schema['~standard'] as Partial<StandardJSONSchemaV1.Props>;
  let root: SchemaNode = {};
  try {
    root = jsonSchema?.input({ target: 'draft-2020-12', libraryOptions: LIBRARY_OPTIONS[vendor] ?? {} }) ?? {};
  } catch {
    // The validator cannot list its fields.
  }
  return new SchemaShapes(root).shapeOf([root]);
}

/** Gives the same nodes the same shape, so that a recursive type has a finite number of them. */
class SchemaShapes {
  readonly #root: SchemaNode;
  readonly #idByNode: Map<SchemaNode, number> = new Map();
  readonly #shapeByIds: Map<string, DeclaredShape> = new Map();

  constructor(root: SchemaNode) {
    this.#root = root;
  }

  shapeOf(nodes: readonly SchemaNode[]): DeclaredShape {
    const ids = nodes.map((node) => this.#idByNode.getOrInsert(node, this.#idByNode.size)).join();
    return this.#shapeByIds.getOrInsertComputed(ids, () => new DeclaredShape(branchesOf(nodes, this.#root), this));
  }
}

/** What the branches of a schema declare at one place of a value. Its parts are built on first use, as a type can recur. */
class DeclaredShape {
  readonly #shapes: SchemaShapes;
  readonly #nodesByField: Map<string, SchemaNode[]> = new Map();
  readonly #fieldsByPlainName: Map<string, string[]>;
  readonly #itemNodes: readonly SchemaNode[];
  readonly #shapeByField: Map<string, DeclaredShape> = new Map();
  readonly #branches: readonly SchemaNode[];
  /** The field that tells the branches apart, such as an event's type. */
  readonly #discriminator: Discriminator | undefined;
  readonly #shapeByDiscriminatorValue: Map<unknown, DeclaredShape> = new Map();
  #itemShape: DeclaredShape | undefined;

  constructor(all: readonly SchemaNode[], shapes: SchemaShapes) {
    const branches = all.some(({ isPreprocessed }) => isPreprocessed === true) ? [] : all;
    for (const [name, node] of branches.flatMap(({ properties = {} }) => Object.entries(properties))) {
      this.#nodesByField.getOrInsert(name, []).push(node);
    }
    this.#shapes = shapes;
    this.#branches = branches;
    this.#discriminator = findDiscriminator(this.#nodesByField);
    this.#fieldsByPlainName = Map.groupBy(this.#nodesByField.keys(), plainName);
    this.#itemNodes = branches
      .flatMap(({ items, additionalProperties }) => [items, additionalProperties])
      .filter((node) => typeof node === 'object');
  }

  get #isEmpty(): boolean {
    return this.#nodesByField.size === 0 && this.#itemNodes.length === 0;
  }

  findMisspelledField(value: unknown): string | undefined {
    if (this.#isEmpty || typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return undefined;
    if (Array.isArray(value) && this.#items.#isEmpty) return undefined;
    return this.#shapeOfOwnBranch(value).#findInFields(value);
  }

  /** Leaves out the branches that the value is not of, because their fields say nothing about it. */
  #shapeOfOwnBranch(value: object): DeclaredShape {
    if (this.#discriminator === undefined) return this;
    const { name, values } = this.#discriminator;
    const own: unknown = Reflect.get(value, name);
    if (!values.has(own)) return this;
    return this.#shapeByDiscriminatorValue.getOrInsertComputed(own, () => {
      const matching = this.#branches.filter(
        ({ properties }) => allowedValuesOf(properties?.[name])?.includes(own) ?? true,
      );
      return new DeclaredShape(matching, this.#shapes);
    });
  }

  #findInFields(value: object): string | undefined {
    for (const key of Object.keys(value)) {
      const nodes = this.#nodesByField.get(key);
      const missing = nodes === undefined ? this.#missingFieldLike(key, value) : undefined;
      if (missing !== undefined) return `${missing} ${describeOtherSpelling(key)}`;
      const shape = nodes === undefined ? this.#items : this.#fieldShape(key, nodes);
      // Reading a rounded integer throws, so only the parts that declare fields are read.
      const inner = shape.#isEmpty ? undefined : shape.findMisspelledField(Reflect.get(value, key));
      if (inner !== undefined) return `${key}.${inner}`;
    }
    return undefined;
  }

  #missingFieldLike(key: string, value: object): string | undefined {
    const similar = this.#fieldsByPlainName.get(plainName(key));
    return similar?.some((name) => Object.hasOwn(value, name)) === false ? similar[0] : undefined;
  }

  #fieldShape(name: string, nodes: readonly SchemaNode[]): DeclaredShape {
    const known = this.#shapeByField.get(name);
    return known ?? this.#shapeByField.getOrInsert(name, this.#shapes.shapeOf(nodes));
  }

  get #items(): DeclaredShape {
    return (this.#itemShape ??= this.#shapes.shapeOf(this.#itemNodes));
  }
}

function findDiscriminator(nodesByField: ReadonlyMap<string, readonly SchemaNode[]>): Discriminator | undefined {
  for (const [name, nodes] of nodesByField) {
    const lists = nodes.map(allowedValuesOf).filter((list) => list !== undefined);
    const values = new Set(lists.flat());
    if (lists.some((list) => list.length < values.size)) return { name, values };
  }
  return undefined;
}

/** Undefined if the node does not list its values. */
function allowedValuesOf(node: SchemaNode | undefined): readonly unknown[] | undefined {
  return node?.const === undefined ? node?.enum : [node.const];
}

function branchesOf(nodes: readonly SchemaNode[], root: SchemaNode): SchemaNode[] {
  const branches = new Set(nodes);
  // A Set's iterator also visits what is added meanwhile.
  for (const { $ref, anyOf = [], oneOf = [], allOf = [] } of branches) {
    const target = $ref === '#' ? root : root.$defs?.[$ref?.replace('#/$defs/', '') ?? ''];
    for (const node of [...anyOf, ...oneOf, ...allOf, ...(target === undefined ? [] : [target])]) branches.add(node);
  }
  return [...branches];
}
