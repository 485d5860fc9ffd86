// Reads the event types that a payload schema can output, from the schema's JSON Schema.
import type { StandardJSONSchemaV1, StandardSchemaV1 } from '@standard-schema/spec';
import { isEventType, type EventType } from '../../core/handler/routing.js';

interface SchemaNode {
  readonly $ref?: string;
  readonly type?: unknown;
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly SchemaNode[];
  readonly oneOf?: readonly SchemaNode[];
  readonly properties?: Readonly<Record<string, SchemaNode>>;
  readonly definitions?: Readonly<Record<string, SchemaNode>>;
}

export interface SchemaEventTypes {
  readonly listed: readonly EventType[];
  /** Whether the schema can output other types too. */
  readonly isOpen: boolean;
  /** Whether a transform computes the type, so that the type in a message may not be the one that is routed. */
  readonly isComputed: boolean;
}

/** @param path the fields that lead from the payload to the type */
export function eventTypesOfSchema(schema: StandardSchemaV1 | undefined, path: readonly string[]): SchemaEventTypes {
  const root = describeOutput(schema);
  if (root === undefined) return { listed: [], isOpen: true, isComputed: false };
  const nodes = nodesAt(root, path, root, []);
  const values = nodes.flatMap((node) => node?.enum ?? [node?.const]);
  return {
    listed: [...new Set(values.filter(isEventType))],
    isOpen: !values.every(isEventType),
    isComputed: nodes.some((node) => node !== undefined && isUndescribed(node)),
  };
}

function describeOutput(schema: StandardSchemaV1 | undefined): SchemaNode | undefined {
  const { jsonSchema } = (schema?.['~standard'] ?? {}) as Partial<StandardJSONSchemaV1.Props>;
  try {
    return jsonSchema?.output({ target: 'draft-07', libraryOptions: { unrepresentable: 'any' } });
  } catch {
    // The validator cannot describe its output.
    return undefined;
  }
}

/** @returns one node for each variant, or undefined for a variant that does not declare the field */
function nodesAt(
  node: SchemaNode | undefined,
  path: readonly string[],
  root: SchemaNode,
  visitedRefs: readonly string[],
): (SchemaNode | undefined)[] {
  if (node === undefined) return [undefined];
  const { $ref } = node;
  if (node.type === 'null' || ($ref !== undefined && visitedRefs.includes($ref))) return [];
  if ($ref !== undefined) {
    return nodesAt(root.definitions?.[$ref.replace('#/definitions/', '')], path, root, [...visitedRefs, $ref]);
  }
  const variants = node.oneOf ?? node.anyOf;
  if (variants !== undefined) return variants.flatMap((variant) => nodesAt(variant, path, root, visitedRefs));
  const [name, ...rest] = path;
  return name === undefined || isUndescribed(node) ? [node] : nodesAt(node.properties?.[name], rest, root, []);
}

/** The output of a transform has no JSON Schema. */
function isUndescribed({ type, enum: values, const: value }: SchemaNode): boolean {
  return type === undefined && values === undefined && value === undefined;
}
