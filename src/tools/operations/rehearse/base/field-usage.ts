// Finds the fields that a schema may have renamed: it ignores one that the values have, and expects one that none has.
import type { StandardJSONSchemaV1, StandardSchemaV1 } from '@standard-schema/spec';
import { isDeepStrictEqual } from 'node:util';
import type { Redact } from '../../../../core/outcome/redaction.js';
import { revealRoundedIntegers } from '../../../../core/message/rounded-integers.js';
import { andThen } from '../../../../handlers/base/payload.js';
import { fieldsOfSchema, type FieldTree } from '../../../../workflow/values/schema-shape.js';
import { isPlainData } from './stand-ins.js';
import { displayText } from './tally.js';
import type { RehearsalFinding } from './types.js';

const MAX_FIELDS_SHOWN = 5;
/** In case the names are generated. */
const MAX_IGNORED_FIELDS = 100;

/** One object of a schema, at any depth. */
interface Level {
  readonly prefix: string;
  readonly absent: Set<string>;
  readonly ignored: Set<string>;
}

export class FieldUsage {
  readonly #levelByFields: Map<FieldTree, Level> = new Map();

  /** @param output what the schema returned for `value` */
  add(schema: StandardSchemaV1, value: unknown, output: unknown): void {
    const { fields, hasOptionalField } = fieldsOfSchema(schema);
    if (hasOptionalField) this.#visit(fields, value, output, '');
  }

  /** A field is not new if the running release has given it the same default. Call this after `add`. */
  compareOutputs(earlier: unknown, current: unknown, prefix = ''): void {
    if (!isPlainData(earlier) || !isPlainData(current)) return;
    const level = [...this.#levelByFields.values()].find((each) => each.prefix === prefix);
    for (const [name, part] of Object.entries(earlier)) {
      if (isDeepStrictEqual(part, current[name])) level?.absent.delete(name);
      this.compareOutputs(part, current[name], Array.isArray(earlier) ? prefix : `${prefix}${name}.`);
    }
  }

  /** Returns a schema that also adds each value that it accepts. */
  watching(schema: StandardSchemaV1 | undefined): StandardSchemaV1 | undefined {
    if (schema === undefined) return undefined;
    const own = schema['~standard'];
    const validate = (value: unknown): unknown =>
      andThen(own.validate(value), (result) => {
        if (result.issues === undefined) {
          this.add(schema, revealRoundedIntegers(value), revealRoundedIntegers(result.value));
        }
        return result;
      });
    // The decoder reads the declared fields from the JSON Schema.
    const { jsonSchema } = own as Partial<StandardJSONSchemaV1.Props>;
    const watched = { version: 1, vendor: own.vendor, validate: validate as typeof own.validate, jsonSchema } as const;
    return { '~standard': watched };
  }

  /** @returns phrases such as `ignores their "discount", and expects the optional "rebate", which none of them has` */
  describeRenames(): string[] {
    return [...this.#levelByFields.values()].flatMap(({ prefix, absent, ignored }) => {
      if (absent.size === 0 || ignored.size === 0) return [];
      const list = (names: ReadonlySet<string>): string =>
        [...names]
          .slice(0, MAX_FIELDS_SHOWN)
          .map((name) => JSON.stringify(prefix + name))
          .join(', ');
      return `ignores their ${list(ignored)}, and expects the optional ${list(absent)}, which none of them has`;
    });
  }

  #visit(fields: FieldTree, value: unknown, output: unknown, prefix: string): void {
    if (!isPlainData(value) || Object.keys(fields).length === 0) return;
    const result = isPlainData(output) ? output : {};
    if (Array.isArray(value)) return value.forEach((item, index) => this.#visit(fields, item, result[index], prefix));
    const level = this.#levelByFields.getOrInsertComputed(fields, () => ({
      prefix,
      absent: new Set(Object.keys(fields)),
      ignored: new Set(),
    }));
    for (const [name, part] of Object.entries(value)) {
      const inner = Object.hasOwn(fields, name) ? fields[name] : undefined;
      // The schema itself may move an old field to its new name.
      const isMoved = (): boolean =>
        Object.keys(result).some((other) => !(other in value) && isDeepStrictEqual(result[other], part));
      level.absent.delete(name);
      if (inner !== undefined) this.#visit(inner, part, result[name], `${prefix}${name}.`);
      else if (level.ignored.size < MAX_IGNORED_FIELDS && !level.ignored.has(name) && !isMoved()) {
        level.ignored.add(name);
      }
    }
  }
}

/** @param reader such as `"charge"` @param values such as `messages of TOPIC` */
export function renameFindings(
  usage: FieldUsage,
  reader: string,
  values: string,
  redact: Redact | undefined,
): RehearsalFinding[] {
  return usage.describeRenames().map((rename) => ({
    check: 'messages',
    status: 'warning',
    message: `${reader} accepts the ${values}, but its schema ${displayText(rename, redact)}`,
    fix: 'if the field was renamed, read both names until the producers have changed; otherwise add the ignored field to the schema',
  }));
}
