// The Authentication interface, with token, basic and TLS implementations. Secrets stay in closures and private fields,
// hidden from logs and `util.inspect`.
import { ConfigurationError, TransportError, toError } from '../../../core/base/errors.js';
import { checkOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import { OptionChecker } from '../../../core/base/options.js';
import { readSecretFile } from './secret-text.js';

/** Supplies the client's credentials. Errors are logged, so they must not contain secrets. */
export interface Authentication {
  /** The broker's name for the authentication method, such as `token`. */
  readonly method: string;
  /**
   * Returns the credentials. Called on each connect and whenever the broker requests a refresh. Errors are retried,
   * except a TransportError that is not `retriable`.
   * @param signal aborts when the connection closes. Implementations may ignore it.
   */
  data(signal?: AbortSignal): string | Uint8Array | Promise<string | Uint8Array>;
  /**
   * Called when the broker rejects the last credentials or asks to replace them. Implement it if you cache credentials.
   * Return true if `data` would now return different ones; the client then retries once immediately.
   */
  refused?(): boolean;
}

/** A string, or a function that is called on each connect and whenever the broker requests fresh credentials. */
export type Secret = string | (() => string | Promise<string>);

/**
 * Authenticates with a token, such as a JWT.
 * @param token the token without a prefix. Surrounding whitespace is trimmed. Pass a function if the token expires.
 * @throws ConfigurationError
 * @example
 * const authentication = tokenAuthentication(() => readFile('/run/secrets/pulsar-token', 'utf8'));
 */
export function tokenAuthentication(token: Secret): Authentication {
  const problem = describeInvalidSecret('token', token);
  if (problem !== undefined) throw new ConfigurationError([`tokenAuthentication: ${problem}`]);
  return { method: 'token', data: async () => (await resolveSecret('token', token)).trim() };
}

/**
 * Authenticates with a token from a file, which is read on each connect and whenever the broker requests a fresh token.
 * @throws ConfigurationError if the file is unreadable or empty now.
 * @example
 * const authentication = tokenFileAuthentication('/run/secrets/pulsar-token');
 */
export function tokenFileAuthentication(path: string): Authentication {
  try {
    readSecretFile(path);
  } catch (error) {
    throw new ConfigurationError([`cannot read the token file: ${toError(error).message}`]);
  }
  return tokenAuthentication(() => readSecretFile(path));
}

export interface BasicAuthenticationOptions {
  /** Must not contain `:`, which separates it from the password. */
  readonly username: Secret;
  /** Brokers up to 4.0 reject a password that contains `:`. */
  readonly password: Secret;
}

/**
 * Authenticates with a username and password. Over `pulsar://` both are sent in clear text.
 * @throws ConfigurationError
 * @example
 * const authentication = basicAuthentication({ username: 'billing', password });
 */
export function basicAuthentication(options: BasicAuthenticationOptions): Authentication {
  const { username, password } = validateBasicAuthOptions(options);
  return {
    method: 'basic',
    data: async () => {
      const [name, secret] = await Promise.all([
        resolveSecret('username', username),
        resolveSecret('password', password),
      ]);
      if (name.includes(':')) {
        throw unusableCredentialsError('the username must not contain ":", which separates it from the password');
      }
      return `${name}:${secret}`;
    },
  };
}

/**
 * Authenticates with a client certificate (mutual TLS). Requires the options `tls.cert` and `tls.key`.
 * @example
 * wire({ serviceUrl: 'pulsar+ssl://broker:6651', tls: { cert, key }, authentication: tlsAuthentication() });
 */
export function tlsAuthentication(): Authentication {
  return { method: 'tls', data: () => '' };
}

const BASIC_AUTHENTICATION_OPTIONS = {
  username: option.checkedSeparately(),
  password: option.checkedSeparately(),
} satisfies OptionTable<BasicAuthenticationOptions>;

function validateBasicAuthOptions(options: unknown): BasicAuthenticationOptions {
  const check = new OptionChecker('basicAuthentication');
  if (typeof options !== 'object' || options === null) {
    check.problem(`expected { username, password }, got ${describeValueType(options)}`);
    throw new ConfigurationError(check.problems);
  }
  const { username, password } = options as Record<string, unknown>;
  checkOptions(BASIC_AUTHENTICATION_OPTIONS, options, check);
  for (const problem of [describeInvalidSecret('username', username), describeInvalidSecret('password', password)]) {
    if (problem !== undefined) check.problem(problem);
  }
  if (typeof username === 'string' && username.includes(':')) check.problem('"username" must not contain ":"');
  check.throwIfAny();
  return options as BasicAuthenticationOptions;
}

/** Describes why a secret is invalid, without revealing it. */
export function describeInvalidSecret(name: string, secret: unknown): string | undefined {
  if (typeof secret === 'function' || (typeof secret === 'string' && secret.trim() !== '')) return undefined;
  return `"${name}" must be a non-empty string or a function that returns one, got ${describeValueType(secret)}`;
}

async function resolveSecret(name: string, secret: Secret): Promise<string> {
  const text: unknown = typeof secret === 'function' ? await secret() : secret;
  if (typeof text === 'string' && text.trim() !== '') return text;
  throw unusableCredentialsError(
    `the function for "${name}" must return a non-empty string, got ${describeValueType(text)}`,
  );
}

function unusableCredentialsError(what: string): TransportError {
  return new TransportError('AUTHENTICATION_FAILED', `authentication: ${what}`, { retriable: false });
}

/** Describes only the type, because the value may be a misplaced secret. */
export function describeValueType(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (typeof value === 'string') return value.trim() === '' ? 'an empty string' : 'a string';
  return typeof value === 'object' ? 'an object' : `a ${typeof value}`;
}
