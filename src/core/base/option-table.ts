// Declares each option once, with its check and default. The compiler requires a row for every member of the interface.
import { describeValue } from './errors.js';
import { OptionChecker } from './options.js';
import { anotherCopyHint } from './package-copies.js';

/** Reports the problems of a value that is set. `name` is the option's full path. */
type OptionValidator = (check: OptionChecker, name: string, value: unknown) => void;

interface OptionSettings<D> {
  readonly default?: D;
  /** Makes the option required, and describes it, e.g. `a function`. */
  readonly required?: string;
}

export interface OptionDefinition<D> {
  readonly check: OptionValidator;
  readonly default: D;
  readonly required: string | undefined;
}

/** Declare a table with `satisfies OptionTable<Options>`, so that `WithDefaults` knows which rows have a default. */
export type OptionTable<T> = { readonly [K in keyof T]-?: OptionDefinition<T[K] | undefined> };

type AnyOptionTable = Readonly<Record<string, OptionDefinition<unknown>>>;

export type WithDefaults<T, Table extends OptionTable<T>> = {
  readonly [K in keyof Required<T>]: undefined extends Table[K]['default'] ? T[K] : NonNullable<T[K]>;
};

/** Creates the rows of option tables. */
export const option = {
  custom: <const D = undefined>(
    check: OptionValidator,
    settings: OptionSettings<D> = {},
  ): OptionDefinition<NoInfer<D>> => ({
    check,
    default: settings.default as D,
    required: settings.required,
  }),
  /** An option whose check needs more than its value, so the table's user checks it. */
  checkedSeparately: <const D = undefined>(settings?: OptionSettings<D>) => option.custom(() => {}, settings),
  /** @param rule completes "must be". */
  satisfying: <const D = undefined>(rule: string, isValid: (value: unknown) => boolean, settings?: OptionSettings<D>) =>
    option.custom((check, name, value) => {
      if (!isValid(value)) check.problem(`"${name}" must be ${rule}, got ${describeValue(value)}`);
    }, settings),
  /** @param rule completes "must be". */
  instanceOf: (rule: string, expected: abstract new (...args: never[]) => unknown) =>
    option.custom((check, name, value) => {
      if (!(value instanceof expected)) {
        check.problem(`"${name}" must be ${rule}, got ${describeValue(value)}${anotherCopyHint(value, expected)}`);
      }
    }),
  boolean: <const D = undefined>(settings?: OptionSettings<D>) =>
    option.custom((check, name, value) => check.boolean(name, value), settings),
  positiveInteger: <const D = undefined>(settings?: OptionSettings<D>) =>
    option.custom((check, name, value) => check.positiveInteger(name, value), settings),
  durationMs: <const D = undefined>(settings?: OptionSettings<D> & Parameters<OptionChecker['durationMs']>[2]) =>
    option.custom<D>((check, name, value) => check.durationMs(name, value, settings), settings),
  nonEmptyString: <const D = undefined>(settings?: OptionSettings<D>) =>
    option.custom((check, name, value) => check.nonEmptyString(name, value), settings),
  oneOf: <const D = undefined>(allowed: readonly string[], settings?: OptionSettings<D>) =>
    option.custom((check, name, value) => check.oneOf(name, value, allowed), settings),
  function: <const D = undefined>(settings?: OptionSettings<D> & { readonly hint?: string }) =>
    option.custom<D>((check, name, value) => check.function(name, value, settings?.hint), settings),
  methods: <const D = undefined>(methods: readonly string[], hint: string, settings?: OptionSettings<D>) =>
    option.custom((check, name, value) => check.methods(name, value, methods, hint), settings),
  port: <const D = undefined>(min: 0 | 1, settings?: OptionSettings<D>) =>
    option.satisfying(
      `an integer from ${min} to 65535`,
      (value) => Number.isInteger(value) && numberRangePredicate(min, 65_535)(value),
      settings,
    ),
  /** An object of further options. @param checkTogether checks the rules that involve several of them. */
  nested: (table: AnyOptionTable, hint: string, checkTogether?: (check: OptionChecker, options: object) => void) =>
    option.custom((check, name, value) => {
      if (!check.object(name, value, hint)) return;
      checkOptions(table, value, check, `${name}.`);
      checkTogether?.(check, value);
    }),
};

/** A test for `option.satisfying`. Both bounds are inclusive. */
export function numberRangePredicate(min: number, max: number): (value: unknown) => boolean {
  return (value) => typeof value === 'number' && value >= min && value <= max;
}

export function optionNames<Table extends AnyOptionTable>(table: Table): readonly (keyof Table & string)[] {
  return Object.keys(table);
}

/** Reports missing, unknown and invalid options. @param prefix the path of nested options, e.g. `redelivery.`. */
export function checkOptions(table: AnyOptionTable, options: object, check: OptionChecker, prefix = ''): void {
  for (const [name, { required }] of Object.entries(table)) {
    if (required !== undefined) check.required(options, { [name]: required }, prefix);
  }
  check.unknownOptions(options, optionNames(table), prefix);
  checkKnownOptionValues(table, options, check, prefix);
}

/**
 * Checks the `options` argument of a call.
 * @param hint an example value.
 * @throws ConfigurationError with all problems so far if it is not an object, because no further check can run.
 */
export function checkOptionsArgument(
  table: AnyOptionTable,
  options: unknown,
  check: OptionChecker,
  hint?: string,
): void {
  if (check.object('options', options, hint)) checkOptions(table, options, check);
  else check.throwIfAny();
}

/** For a call that needs no checks beyond its table. @throws ConfigurationError with all problems. */
export function assertValidOptions(subject: string, table: AnyOptionTable, options: unknown, hint?: string): void {
  const check = new OptionChecker(subject);
  checkOptionsArgument(table, options, check, hint);
  check.throwIfAny();
}

/** Reports invalid values, and ignores properties that the table does not list. */
export function checkKnownOptionValues(
  table: AnyOptionTable,
  options: object,
  check: OptionChecker,
  prefix = '',
): void {
  for (const [name, row] of Object.entries(table)) {
    const value = (options as Readonly<Record<string, unknown>>)[name];
    if (value !== undefined) row.check(check, prefix + name, value);
  }
}

/** Returns a value for every row of the table. */
export function withDefaults<T, Table extends OptionTable<T>>(table: Table, options: T): WithDefaults<T, Table> {
  const rows = Object.entries(table as AnyOptionTable);
  const values = rows.map(([name, row]) => [name, options[name as keyof T] ?? row.default]);
  return Object.fromEntries(values) as WithDefaults<T, Table>;
}

/** The defaults of the rows that have one. */
export function defaultsOf<Table extends AnyOptionTable>(
  table: Table,
): { readonly [K in keyof Table]: Table[K]['default'] } {
  const rows = Object.entries(table).filter(([, row]) => row.default !== undefined);
  return Object.fromEntries(rows.map(([name, row]) => [name, row.default])) as never;
}
