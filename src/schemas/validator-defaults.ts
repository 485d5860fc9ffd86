// The defaults that a registered definition cannot hold, such as a bigint or a value that is generated for each message.

/** A field default that is registered as one value and applied by asking the validator. */
export class ValidatorDefault {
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

export interface ZodSchema {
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
