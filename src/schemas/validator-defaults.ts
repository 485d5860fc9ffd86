// The defaults that a registered definition cannot hold, such as a bigint or a value that is generated for each message.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { catchIfPromise } from '../core/base/errors.js';
import { isPromise } from '../core/base/is-promise.js';

/** A field default that is registered as one value and applied by asking the validator. */
export class ValidatorDefault {
  /** Returns undefined if the registered value applies. */
  readonly create: () => unknown;
  readonly #registered: unknown;

  constructor(create: () => unknown, registered: unknown) {
    this.create = create;
    this.#registered = registered;
  }

  toJSON(): unknown {
    return this.#registered;
  }
}

export interface ZodSchema extends StandardSchemaV1 {
  readonly _zod: {
    readonly def: {
      readonly type: string;
      /** A getter, which calls the default if it is a function. */
      readonly defaultValue?: unknown;
      readonly innerType?: ZodSchema;
      readonly options?: readonly ZodSchema[];
    };
  };
}

const ZOD_SCALAR_TYPES = new Set(['null', 'boolean', 'number', 'bigint', 'string', 'template_literal', 'enum', 'date']);

/** Whether the schema returns a scalar as it was given. The default of a transform is a result, not an input. */
export function isPlainZodScalar({ _zod: { def } }: ZodSchema): boolean {
  if (def.innerType !== undefined) return isPlainZodScalar(def.innerType);
  return def.type === 'union' ? def.options?.every(isPlainZodScalar) === true : ZOD_SCALAR_TYPES.has(def.type);
}

/** Zod does not check its own default, but does check a decoded one. Undefined unless it passes synchronously. */
export function createValidZodDefault({ _zod: { def }, '~standard': standard }: ZodSchema): unknown {
  const value = def.defaultValue ?? null;
  const result = standard.validate(value);
  catchIfPromise(result);
  return isPromise(result) || result.issues !== undefined ? undefined : value;
}
