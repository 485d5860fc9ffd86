// Reads and rewrites the arguments of a `pg` client's `query`, in each form that it accepts.
import type { PostgresResult } from '../database/postgres-client.js';
import type { PostgresConnection } from '../database/postgres-connection.js';

export type QueryArguments = readonly unknown[];

export type Callback = (error: Error | null, result?: unknown) => void;

/** A query of `pg` that speaks the protocol itself, such as a cursor or a COPY. It reports its own results. */
export interface CustomQuery {
  callback?: Callback | undefined;
  /** Set on a readable stream that was destroyed before its end. */
  readonly readableAborted?: boolean;
  submit(connection: unknown): void;
  handleError?(error: Error): void;
}

interface QueryConfig {
  readonly text?: unknown;
  readonly values?: unknown;
  readonly callback?: unknown;
  /** `pg-query-stream` keeps its text and values here. */
  readonly cursor?: QueryConfig;
}

export function textOf([statement]: QueryArguments): string {
  const { text } = configOf(statement);
  return typeof text === 'string' ? text : '';
}

export function valuesOf([statement, second]: QueryArguments): readonly unknown[] {
  const values = Array.isArray(second) ? second : configOf(statement).values;
  return Array.isArray(values) ? values : [];
}

/** Returns arguments that send `text` instead, and report its result in the same way. */
export function withText([statement, ...rest]: QueryArguments, text: string): QueryArguments {
  // A wrapper of the client may accept only SQL text.
  if (typeof statement === 'string') return [text, ...rest.filter(isCallback)];
  const config = configOf(statement);
  if (!isCustomQuery(statement)) return [{ text, callback: config.callback }, ...rest.filter(isCallback)];
  // The caller listens to this very object.
  Object.assign(config, { text, name: undefined, values: undefined });
  return [statement, ...rest];
}

/** Passes a user's arguments to the driver unchanged. */
export function sendOnClient({ client }: PostgresConnection, args: QueryArguments): Promise<PostgresResult> {
  return client.query(...(args as [text: string, values?: unknown[]]));
}

export function isCallback(value: unknown): value is Callback {
  return typeof value === 'function';
}

export function isCustomQuery(value: unknown): value is CustomQuery {
  return typeof value === 'object' && value !== null && 'submit' in value && typeof value.submit === 'function';
}

/** An instance of a class is not copied, because a getter may compute its text. */
export function copyConfig(statement: unknown): unknown {
  if (typeof statement !== 'object' || statement === null) return statement;
  if (Reflect.getPrototypeOf(statement) !== Object.prototype) return statement;
  // A spread would drop the members that are not enumerable.
  return Object.fromEntries(Reflect.ownKeys(statement).map((key) => [key, copyArrays(Reflect.get(statement, key))]));
}

/** Avoids `map`, which would call the constructor of a subclass. */
export function copyArrays(value: unknown): unknown {
  return Array.isArray(value) ? Array.from(value, copyArrays) : value;
}

/** `pg` also accepts a callback in the statement's config. */
export function splitOffCallback(statement: unknown): { readonly config: unknown; readonly callback?: Callback } {
  const isConfig = typeof statement === 'object' && statement !== null;
  if (!isConfig || !('callback' in statement) || !isCallback(statement.callback)) return { config: statement };
  return { config: { ...statement, callback: undefined }, callback: statement.callback };
}

function configOf(statement: unknown): QueryConfig {
  if (typeof statement !== 'object' || statement === null) return { text: statement };
  const config: QueryConfig = statement;
  return config.text === undefined ? (config.cursor ?? config) : config;
}
