// Error classes that match by code or by cause, because Node and most clients have no class for a failed connection.
import { isFailedConnection } from '../base/connection-errors.js';
import { hasErrorClass } from '../base/error-class.js';
import { describeValue, isError, isErrorClass } from '../base/errors.js';
import { OptionChecker } from '../base/options.js';
import { tryRead } from '../base/try-read.js';
import { causeOf, innerErrors } from './failure-report.js';

export type ErrorClass = abstract new (...args: never[]) => Error;

/** An error code or an error class. */
type Cause = string | ErrorClass;

/** Registered, because a rule can come from another copy of this package. */
const LISTED_CAUSES = Symbol.for('pulsework.listed-causes');

/** A getter can create causes without end. */
const MAX_ERRORS = 32;

/**
 * Returns a class for `outage`, `on()` and `instanceof`. It matches an error if the error or one of its causes has a
 * listed `code` or class. The members of an `AggregateError` count as causes. An `on()` rule receives the thrown error,
 * not the cause that matched. Write a numeric code as a string, such as `'11000'`.
 * @throws ConfigurationError unless the arguments are error codes or classes.
 * @example
 * const onError = [on(causedBy('23505'), () => skip('the row exists'))];
 */
export function causedBy(
  ...causes: readonly (string | (abstract new (...args: never[]) => Error))[]
): abstract new (...args: never[]) => Error & { readonly cause?: unknown } {
  // If the class were typed as plain `Error`, a false `instanceof` would narrow every error to `never`.
  const check = new OptionChecker('causedBy()');
  if (causes.length === 0) check.problem('it needs at least one error code or class');
  for (const cause of causes) {
    const isValid = typeof cause === 'string' ? cause !== '' : isErrorClass(cause);
    if (!isValid) {
      check.problem(`each argument must be an error class or a string with a code, got ${describeValue(cause)}`);
    }
  }
  check.throwIfAny();
  const names = causes.map((cause) => (typeof cause === 'string' ? cause : cause.name));
  const errorClass = class extends Error {};
  matchByCauses(errorClass, `causedBy(${names.join(', ')})`, causes);
  return errorClass;
}

/**
 * Matches an error if it or one of its causes reports a connection that could not be opened or was lost. It knows the
 * errors of Node's sockets and DNS lookups, of `fetch` and of `pg`, including a PostgreSQL restart. It does not match an
 * HTTP status, a rejected certificate, or the timeout of a request unless its code is `ETIMEDOUT`. For an `outage` rule,
 * prefer `ServiceOutage`, which knows more clients.
 * @example
 * const isUnreachable = (error: unknown) => error instanceof ConnectionFailure;
 */
export class ConnectionFailure extends Error {}

class FailedConnection extends Error {
  static override [Symbol.hasInstance](value: unknown): boolean {
    return isError(value) && isFailedConnection(value);
  }
}

matchByCauses(ConnectionFailure, 'ConnectionFailure', [FailedConnection]);

/** The codes and classes that a class from `matchByCauses` looks for. Undefined for an ordinary class. */
export function listedCausesOf(errorClass: ErrorClass): readonly Cause[] | undefined {
  if (!Object.hasOwn(errorClass, LISTED_CAUSES)) return undefined;
  return Reflect.get(errorClass, LISTED_CAUSES) as readonly Cause[];
}

/** The error, its causes and the members of each `AggregateError`, outermost first. */
export function errorAndCauses(error: Error): readonly Error[] {
  const found = new Set([error]);
  for (const each of found) {
    for (const inner of [causeOf(each), ...innerErrors(each)]) {
      if (isError(inner) && found.size < MAX_ERRORS) found.add(inner);
    }
  }
  return [...found];
}

/** Overrides `instanceof` for the class. Its own instances still match, and its subclasses keep the ordinary check. */
export function matchByCauses(errorClass: ErrorClass, name: string, causes: readonly Cause[]): void {
  const isListed = (error: Error): boolean =>
    isOrdinaryInstance(error, errorClass) || causes.some((cause) => hasCodeOrClass(error, cause));
  Object.defineProperties(errorClass, {
    name: { value: name },
    [LISTED_CAUSES]: { value: causes },
    [Symbol.hasInstance]: {
      value(this: ErrorClass, value: unknown): boolean {
        if (this !== errorClass) return isOrdinaryInstance(value, this);
        return isError(value) && errorAndCauses(value).some(isListed);
      },
    },
  });
}

function isOrdinaryInstance(value: unknown, errorClass: ErrorClass): boolean {
  return Function.prototype[Symbol.hasInstance].call(errorClass, value);
}

function hasCodeOrClass(error: Error, cause: Cause): boolean {
  const matches = (): boolean => (typeof cause === 'string' ? codeOf(error) === cause : hasErrorClass(error, cause));
  return tryRead(matches) === true;
}

/** Clients such as MongoDB and gRPC use numbers. */
function codeOf(error: Error): unknown {
  const code: unknown = Reflect.get(error, 'code');
  return typeof code === 'number' ? String(code) : code;
}
