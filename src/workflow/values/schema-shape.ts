// Reads the shape of a schema, so that workers can compare the schemas of two releases.
import type { StandardJSONSchemaV1, StandardSchemaV1 } from '@standard-schema/spec';

/** The fields of an object, or of the objects in an array. Empty for any other value. */
export interface FieldTree {
  readonly [name: string]: FieldTree;
}

export interface SchemaFields {
  readonly fields: FieldTree;
  readonly hasOptionalField: boolean;
}

/** A part of a JSON Schema, or of a Valibot schema. */
interface ShapeNode extends Readonly<Record<string, unknown>> {
  readonly properties?: Readonly<Record<string, ShapeNode>>;
  readonly required?: readonly string[];
  readonly entries?: Readonly<Record<string, ShapeNode>>;
}

/** The members that hold the items of an array, the alternatives of a union, or a wrapped schema. */
const INNER_MEMBERS = ['items', 'anyOf', 'oneOf', 'allOf', 'item', 'options', 'wrapped'];
/** Ends the walk through a recursive schema. */
const MAX_DEPTH = 5;
const fieldsBySchema = new WeakMap<StandardSchemaV1, SchemaFields>();

/** Returns a JSON Schema, or the schema itself if it is plain data. Undefined if the validator reveals neither. */
export function shapeOf(schema: StandardSchemaV1): object | undefined {
  const { jsonSchema } = schema['~standard'] as Partial<StandardJSONSchemaV1.Props>;
  const isPlainData = Object.getPrototypeOf(schema) === Object.prototype;
  try {
    // With an empty metadata registry, Zod writes a schema that has an id in place instead of referring to it.
    const options = { target: 'draft-2020-12', libraryOptions: { unrepresentable: 'any', metadata: new Map() } };
    return jsonSchema?.input(options) ?? (isPlainData ? schema : undefined);
  } catch {
    return undefined;
  }
}

export function fieldsOfSchema(schema: StandardSchemaV1): SchemaFields {
  return fieldsBySchema.getOrInsertComputed(schema, () => readFields(schema));
}

function readFields(schema: StandardSchemaV1): SchemaFields {
  try {
    return collectFields([shapeOf(schema)], 0);
  } catch {
    // Another validator may use the same member names for other things.
    return { fields: {}, hasOptionalField: false };
  }
}

function collectFields(alternatives: readonly unknown[], depth: number): SchemaFields {
  const shapesByName = new Map<string, readonly ShapeNode[]>();
  let hasOptionalField = false;
  for (const { properties, required = [], entries = {} } of depth < MAX_DEPTH ? alternatives.flatMap(unwrap) : []) {
    for (const [name, shape] of Object.entries(properties ?? entries)) {
      shapesByName.set(name, [...(shapesByName.get(name) ?? []), shape]);
      hasOptionalField ||= properties === undefined ? shape['wrapped'] !== undefined : !required.includes(name);
    }
  }
  const parts = [...shapesByName].map(([name, shapes]) => ({ name, ...collectFields(shapes, depth + 1) }));
  return {
    fields: Object.fromEntries(parts.map(({ name, fields }) => [name, fields])),
    hasOptionalField: hasOptionalField || parts.some((part) => part.hasOptionalField),
  };
}

function unwrap(shape: unknown): readonly ShapeNode[] {
  if (typeof shape !== 'object' || shape === null) return [];
  const node = shape as ShapeNode;
  return [node, ...INNER_MEMBERS.flatMap((member) => node[member]).flatMap(unwrap)];
}
