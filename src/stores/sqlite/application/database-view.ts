// A view of the user's database that hands each execution of SQL to its owner. The database itself stays unchanged.
import type { SqliteDatabase } from '../database/sqlite-driver.js';
import { transactionControlOf, type TransactionControl } from './transaction-control.js';

/** One execution of SQL by user code. */
export interface SqlCall {
  readonly control: TransactionControl | undefined;
  /** What the caller gets back: nothing, the number of changed rows, or rows. */
  readonly returns: 'nothing' | 'changes' | 'rows';
  /** True only if the statement is known to write nothing. */
  readonly isReadOnly: boolean;
  /** The statement was prepared while the view's transaction was open. */
  readonly isPreparedInTransaction?: boolean | undefined;
  /** Returns the driver's result. */
  run(): unknown;
  /** Like `run`, but leaves no iterator unfinished. */
  runToEnd(): unknown;
  /** Returns the result of a statement that has changed and found nothing. */
  skip(): unknown;
}

export interface ViewOwner {
  readonly isOpen: boolean;
  send(call: SqlCall): unknown;
}

interface TextFacts {
  readonly control: TransactionControl | undefined;
  readonly hasReturning: boolean;
  readonly isSelect: boolean;
}

type Method = (...args: unknown[]) => unknown;
type Intercept = (name: PropertyKey, method: Method) => Method | undefined;
type Execution = Pick<SqlCall, 'returns' | 'skip'>;

/** The methods that execute a prepared statement, or a tagged template of `node:sqlite`. */
const EXECUTIONS: ReadonlyMap<PropertyKey, Execution> = new Map<PropertyKey, Execution>([
  ['run', { returns: 'changes', skip: () => ({ changes: 0, lastInsertRowid: 0 }) }],
  ['get', { returns: 'rows', skip: () => undefined }],
  ['all', { returns: 'rows', skip: () => [] }],
  ['iterate', { returns: 'rows', skip: () => [].values() }],
]);

const RETURNING_PATTERN = /\bRETURNING\b/i;
const SELECT_PATTERN = /^\s*SELECT\b/i;

export function createDatabaseView(database: SqliteDatabase, owner: ViewOwner): SqliteDatabase {
  const send = (facts: Omit<SqlCall, 'run' | 'runToEnd'>, run: () => unknown): unknown =>
    owner.send({ ...facts, run, runToEnd: () => readToEnd(run()) });

  const viewOfStatement = (statement: object, factsOf: (args: unknown[]) => TextFacts): object => {
    const isPreparedInTransaction = owner.isOpen;
    return createView(statement, database, view, (name, method) => {
      const execution = EXECUTIONS.get(name);
      if (execution === undefined) return undefined;
      return (...args) => {
        const parameters = args.map(copyOf);
        const { control, hasReturning, isSelect } = factsOf(args);
        const isReadOnly = isSelect || Reflect.get(statement, 'readonly') === true;
        const run = (): unknown => method.apply(statement, parameters);
        // libsql cannot close an iterator, and the unfinished one of a write would block every later commit.
        return send(
          { ...execution, control, isReadOnly, isPreparedInTransaction },
          hasReturning ? () => readToEnd(run()) : run,
        );
      };
    });
  };

  const intercept: Intercept = (name, method) => {
    switch (name) {
      case 'prepare':
        return (...args) => {
          const facts = factsOfText(String(args[0]));
          return viewOfStatement(method.apply(database, args) as object, () => facts);
        };
      case 'createTagStore':
        return (...args) =>
          viewOfStatement(method.apply(database, args) as object, ([strings]) =>
            factsOfText((strings as readonly string[]).join('?')),
          );
      case 'exec':
        return (...args) => {
          const control = transactionControlOf(String(args[0]));
          const facts = { control, returns: 'nothing', isReadOnly: false, skip: () => database } as const;
          return send(facts, () => method.apply(database, args)) === database ? view : undefined;
        };
      case 'pragma':
      case 'applyChangeset':
        return (...args) => {
          const facts = { control: undefined, returns: 'rows', isReadOnly: false, skip: () => undefined } as const;
          return send(facts, () => method.apply(database, args));
        };
      case 'transaction':
        // The driver then sends its BEGIN and COMMIT through the view, or uses a savepoint.
        return (...args) => method.apply(view, args);
      default:
        return undefined;
    }
  };

  const view: SqliteDatabase = createView(database, database, undefined, intercept) as SqliteDatabase;
  return view;
}

function factsOfText(sql: string): TextFacts {
  return {
    control: transactionControlOf(sql),
    hasReturning: RETURNING_PATTERN.test(sql),
    isSelect: SELECT_PATTERN.test(sql),
  };
}

/** Behaves like `target`, but never reveals it or its database. @param databaseView undefined for that view itself */
function createView(target: object, database: object, databaseView: object | undefined, intercept: Intercept): object {
  const conceal = (value: unknown): unknown => {
    if (value === target) return view;
    return value === database ? databaseView : value;
  };
  // Assignments stay here. On the database, `tx.orm ??= drizzle(tx)` would hand this view to later transactions.
  const view: object = new Proxy(
    {},
    {
      getPrototypeOf: () => Reflect.getPrototypeOf(target),
      has: (assigned, name) => Object.hasOwn(assigned, name) || name in target,
      get(assigned, name): unknown {
        if (Object.hasOwn(assigned, name)) return Reflect.get(assigned, name);
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== 'function' || name === 'constructor') return conceal(member);
        // A native method accepts only the real object as `this`.
        const method = member as Method;
        return intercept(name, method) ?? ((...args: unknown[]) => conceal(method.apply(target, args)));
      },
    },
  );
  return view;
}

/** A call may be repeated after the caller has reused its list or object of parameters. */
function copyOf(parameter: unknown): unknown {
  if (typeof parameter !== 'object' || parameter === null || Object.isFrozen(parameter)) return parameter;
  if (Array.isArray(parameter)) return [...(parameter as unknown[])];
  return Object.getPrototypeOf(parameter) === Object.prototype ? { ...parameter } : parameter;
}

export function isIterator(result: unknown): result is IterableIterator<unknown> {
  return typeof (result as Partial<Iterator<unknown>> | null | undefined)?.next === 'function';
}

function readToEnd(result: unknown): unknown {
  return isIterator(result) ? [...result].values() : result;
}
