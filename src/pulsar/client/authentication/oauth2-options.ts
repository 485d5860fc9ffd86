// OAuth2 options and validation. Error messages never include a value that may be secret.
import { isLoopbackHost } from '../../../core/base/loopback.js';
import { ConfigurationError } from '../../../core/base/errors.js';
import { checkOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import { OptionChecker, seconds } from '../../../core/base/options.js';
import { CLOCK_METHODS, type Clock } from '../../../ports/clock.js';
import type { HttpFetch } from '../../../ports/http.js';
import { systemClock } from '../../../system/system-clock.js';
import { systemHttp } from '../../../system/system-http.js';
import { describeValueType } from './authentication.js';
import { decodeSecret } from './secret-text.js';

export interface OAuth2Options {
  /**
   * The issuer, whose `/.well-known/openid-configuration` names the token endpoint. Must use `https://`, except on
   * localhost.
   * @default `issuer_url` of `keyFile`
   */
  readonly issuerUrl?: string | undefined;
  /** @default `client_id` of `keyFile` */
  readonly clientId?: string | undefined;
  /** @default `client_secret` of `keyFile` */
  readonly clientSecret?: string | undefined;
  /** The contents of a Pulsar key file, not its path: JSON with `client_id` and `client_secret`. */
  readonly keyFile?: string | undefined;
  /** The token audience that the broker expects. @default not sent */
  readonly audience?: string | undefined;
  /** The scopes to request, separated by spaces. @default not sent */
  readonly scope?: string | undefined;
  /**
   * The timeout for endpoint discovery and the token request together. Must be less than the client's
   * `connectTimeoutMs`, which includes fetching the token.
   * @default 5 seconds
   */
  readonly requestTimeoutMs?: number | undefined;
  /** A custom HTTP client, for example to use a proxy. @default Node's `fetch` */
  readonly http?: HttpFetch | undefined;
  /** @default systemClock */
  readonly clock?: Clock | undefined;
}

export interface ResolvedOAuth2Options {
  readonly issuerUrl: string;
  readonly clientId: string;
  readonly clientSecret: string;
  readonly audience: string | undefined;
  readonly scope: string | undefined;
  readonly requestTimeoutMs: number;
  readonly http: HttpFetch;
  readonly clock: Clock;
}

const DEFAULT_REQUEST_TIMEOUT_MS = seconds(5);

const OAUTH2_OPTIONS = {
  issuerUrl: option.checkedSeparately(),
  clientId: option.checkedSeparately(),
  clientSecret: option.checkedSeparately(),
  keyFile: option.checkedSeparately(),
  audience: option.nonEmptyString(),
  scope: option.nonEmptyString(),
  requestTimeoutMs: option.durationMs({ minMs: 1 }),
  http: option.function(),
  clock: option.methods(CLOCK_METHODS, 'e.g. systemClock'),
} satisfies OptionTable<OAuth2Options>;

/** @throws ConfigurationError with every problem. */
export function resolveOAuth2Options(options: OAuth2Options): ResolvedOAuth2Options {
  const check = new OptionChecker('oauth2Authentication');
  const given: unknown = options;
  if (typeof given !== 'object' || given === null) {
    check.problem(`expected { issuerUrl, clientId, clientSecret }, got ${describeValueType(given)}`);
    throw new ConfigurationError(check.problems);
  }
  checkOptions(OAUTH2_OPTIONS, options, check);
  const file = parseKeyFile(options.keyFile, check);
  const issuerUrl = options.issuerUrl ?? file['issuer_url'];
  const clientId = options.clientId ?? file['client_id'];
  const clientSecret = options.clientSecret ?? file['client_secret'];
  checkStringOption('clientId', clientId, check);
  checkStringOption('clientSecret', clientSecret, check);
  const issuerProblem = describeUnsafeUrl(issuerUrl);
  if (issuerProblem !== undefined) check.problem(`"issuerUrl" ${issuerProblem}`);

  check.throwIfAny();
  return {
    issuerUrl: issuerUrl as string,
    clientId: clientId as string,
    clientSecret: clientSecret as string,
    audience: options.audience,
    scope: options.scope,
    requestTimeoutMs: options.requestTimeoutMs ?? DEFAULT_REQUEST_TIMEOUT_MS,
    http: options.http ?? systemHttp,
    clock: options.clock ?? systemClock,
  };
}

/** Returns the reason why secrets must not be sent to `url`, or undefined if it is acceptable. */
export function describeUnsafeUrl(url: unknown): string | undefined {
  let parsed: URL;
  try {
    parsed = new URL(String(url));
  } catch {
    return `must look like "https://issuer.example.com", got ${describeValueType(url)}`;
  }
  if (parsed.username !== '' || parsed.password !== '') return 'must not contain a username or password';
  if (parsed.protocol === 'https:') return undefined;
  if (parsed.protocol === 'http:' && isLoopbackHost(parsed.hostname)) return undefined;
  return 'must begin with https:// to protect the client secret (http:// is only allowed for localhost)';
}

function checkStringOption(name: string, value: unknown, check: OptionChecker): void {
  if (typeof value === 'string' && value.trim() !== '') return;
  check.problem(`"${name}" must be a non-empty string, set directly or in "keyFile", got ${describeValueType(value)}`);
}

function parseKeyFile(contents: unknown, check: OptionChecker): Readonly<Record<string, unknown>> {
  if (contents === undefined) return {};
  try {
    const parsed: unknown = typeof contents === 'string' ? JSON.parse(decodeSecret(contents)) : undefined;
    if (typeof parsed === 'object' && parsed !== null) return { ...parsed };
  } catch {
    // Discard the parse error, because it may quote the secret.
  }
  check.problem('"keyFile" must be the contents of a key file, JSON with "client_id" and "client_secret"');
  return {};
}
