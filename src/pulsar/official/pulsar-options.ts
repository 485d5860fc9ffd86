// Options, defaults and validation for the official client adapter. The addon silently ignores unknown or mistyped
// options, so all of them are checked here.
import { ConfigurationError, describeValue } from '../../core/base/errors.js';
import {
  checkKnownOptionValues,
  checkOptions,
  defaultsOf,
  option,
  optionNames,
  withDefaults,
  type OptionTable,
  type WithDefaults,
} from '../../core/base/option-table.js';
import { OptionChecker, seconds } from '../../core/base/options.js';
import { CLOCK_METHODS, type Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { Transport } from '../../ports/transport.js';
import { systemClock } from '../../system/system-clock.js';
import { findMissingModuleMembers, type OfficialClient, type OfficialModule } from './official-client.js';
import type { TokenSupplier } from './token-supplier.js';

export type PulsarAuthentication =
  | { readonly method: 'token'; readonly token: string | TokenSupplier }
  | { readonly method: 'basic'; readonly username: string; readonly password: string }
  | { readonly method: 'tls'; readonly certificatePath: string; readonly privateKeyPath: string }
  | {
      readonly method: 'oauth2';
      readonly issuerUrl: string;
      readonly clientId?: string | undefined;
      readonly clientSecret?: string | undefined;
      /** A `file://` or `data:` URL of the credentials. */
      readonly privateKey?: string | undefined;
      readonly audience?: string | undefined;
      readonly scope?: string | undefined;
    };

/** TLS settings. Certificates and keys are file paths, because the client reads them itself. */
export interface PulsarTlsOptions {
  /** A PEM file of trusted certificate authorities. @default the bundle installed with the client */
  readonly trustCertsFilePath?: string | undefined;
  /** The client certificate, for mutual TLS. @default none */
  readonly certificateFilePath?: string | undefined;
  /** The key of the client certificate. @default none */
  readonly privateKeyFilePath?: string | undefined;
  /** Whether the certificate must match the host name. @default true, unlike in `pulsar-client` */
  readonly validateHostname?: boolean | undefined;
  /** Accepts any server certificate. @default false */
  readonly allowInsecureConnection?: boolean | undefined;
}

export interface PulsarOptions {
  /** `pulsar://host:6650[,host:port…]` or `pulsar+ssl://host:6651`. Cannot be combined with `client`. */
  readonly serviceUrl?: string | undefined;
  /**
   * Your own `Client` from `pulsar-client`. It stays open when the transport closes. It does not enable end-to-end
   * encryption, which is a producer setting. @default the transport creates one
   */
  readonly client?: OfficialClient | undefined;
  /**
   * The result of `import('pulsar-client')`. Set it if Pulsework cannot resolve the package, as in a bundle.
   * @default imported on first use
   */
  readonly module?: OfficialModule | undefined;
  /**
   * The built-in client for `status`, tables and broadcasts, because the readers of `pulsar-client` can crash the
   * process. Pass `wire()` or `wireFromEnv()` for the same cluster. It connects only if one of these features is used,
   * and closes with this transport. Cannot be combined with `keyHash: 'murmur3'`.
   * @default none: these features are rejected at start
   */
  readonly readers?: Transport | undefined;
  /** Credentials. Cannot be combined with `client`. @default none */
  readonly authentication?: PulsarAuthentication | undefined;
  /** Requires a `pulsar+ssl://` URL. Cannot be combined with `client`. */
  readonly tls?: PulsarTlsOptions | undefined;
  /**
   * The timeout for opening a consumer or producer, rounded up to whole seconds. Cannot be combined with `client`.
   * @default 30 seconds
   */
  readonly operationTimeoutMs?: number | undefined;
  /** The timeout for connecting to a broker. Cannot be combined with `client`. @default 10 seconds */
  readonly connectTimeoutMs?: number | undefined;
  /** The number of network threads in the addon. Cannot be combined with `client`. @default 1 */
  readonly ioThreads?: number | undefined;
  /** The advertised listener to request in lookups. Cannot be combined with `client`. @default chosen by the broker */
  readonly listenerName?: string | undefined;
  /** The timeout from `publish` to the receipt. It cannot be disabled. @default 30 seconds */
  readonly sendTimeoutMs?: number | undefined;
  /** How many messages per publisher may await a receipt. Later ones wait in order. @default 1,000 */
  readonly maxPendingMessages?: number | undefined;
  /** The codec for payloads. @default 'None' */
  readonly compression?: PulsarCompression | undefined;
  /**
   * The hash that routes keys to partitions. The default of `pulsar-client` itself matches no other client.
   * @default 'java', as in the Java client
   */
  readonly keyHash?: 'java' | 'murmur3' | undefined;
  /**
   * The size limit for a message's payload, keys and properties. The client does not expose the broker's limit.
   * @default 5 MiB minus 64 KiB: Pulsar's default limit, with room for metadata
   */
  readonly maxMessageBytes?: number | undefined;
  /** Also receives the client's logs, whose handler and level are process-wide. @default the runtime's logger */
  readonly logger?: Logger | undefined;
  /**
   * The client's log level. The first client in the process sets it for all. Cannot be combined with `client`.
   * @default 'warn'
   */
  readonly logLevel?: 'debug' | 'info' | 'warn' | 'error' | undefined;
  /** @default systemClock */
  readonly clock?: Clock | undefined;
}

export type PulsarCompression = 'None' | 'Zlib' | 'LZ4' | 'ZSTD' | 'SNAPPY';

const LOGGER_METHODS = ['debug', 'info', 'warn', 'error'] as const;

const PULSAR_OPTIONS = {
  serviceUrl: option.checkedSeparately(),
  tls: option.checkedSeparately(),
  operationTimeoutMs: option.durationMs({ minMs: 1, default: seconds(30) }),
  connectTimeoutMs: option.durationMs({ minMs: 1, default: seconds(10) }),
  ioThreads: option.positiveInteger({ default: 1 }),
  listenerName: option.nonEmptyString(),
  client: option.checkedSeparately(),
  module: option.checkedSeparately(),
  readers: option.satisfying('the result of wire() or wireFromEnv()', isWireTransport),
  sendTimeoutMs: option.durationMs({ minMs: 1, default: seconds(30) }),
  maxPendingMessages: option.positiveInteger({ default: 1_000 }),
  compression: option.oneOf(['None', 'Zlib', 'LZ4', 'ZSTD', 'SNAPPY'], { default: 'None' }),
  keyHash: option.oneOf(['java', 'murmur3'], { default: 'java' }),
  maxMessageBytes: option.positiveInteger({ default: 5 * 1024 * 1024 - 64 * 1024 }),
  logLevel: option.oneOf(LOGGER_METHODS, { default: 'warn' }),
  logger: option.methods(LOGGER_METHODS, 'consoleLogger, pinoLogger(...)'),
  clock: option.methods(CLOCK_METHODS, 'systemClock'),
  authentication: option.custom((check, _, value) => checkAuthentication(value, check)),
} satisfies OptionTable<PulsarOptions>;

export const DEFAULT_PULSAR_OPTIONS = defaultsOf(PULSAR_OPTIONS);

export interface ResolvedPulsarOptions extends WithDefaults<PulsarOptions, typeof PULSAR_OPTIONS> {
  readonly tls: PulsarTlsOptions;
  readonly clock: Clock;
}

/** The addon truncates numbers to 32 bits, so 2^32 + 1 would become a timeout of 1 ms. */
export const MAX_INT32 = 2 ** 31 - 1;

/** The client allocates a slot per thread up front, so a huge value would crash the process. */
const MAX_IO_THREADS = 1_000;

const MAX_VALUE_BY_OPTION = {
  operationTimeoutMs: MAX_INT32,
  connectTimeoutMs: MAX_INT32,
  sendTimeoutMs: MAX_INT32,
  maxPendingMessages: MAX_INT32,
  ioThreads: MAX_IO_THREADS,
} as const;

/** Options that apply only when the transport creates the client. */
const CLIENT_CREATION_OPTIONS = [
  'serviceUrl',
  'authentication',
  'tls',
  'operationTimeoutMs',
  'connectTimeoutMs',
  'ioThreads',
  'listenerName',
  'logLevel',
] as const;

const REQUIRED_CLIENT_METHODS = ['subscribe', 'createProducer', 'getPartitionsForTopic', 'close'] as const;

/** @throws ConfigurationError with every problem. */
export function resolvePulsarOptions(options: PulsarOptions): ResolvedPulsarOptions {
  const check = new OptionChecker('pulsar');
  const unchecked: unknown = options;
  if (!check.object('options', unchecked)) throw new ConfigurationError(check.problems);
  check.unknownOptions(options, optionNames(PULSAR_OPTIONS));
  checkClientOrServiceUrl(options, check);
  checkKnownOptionValues(PULSAR_OPTIONS, options, check);
  for (const [name, most] of Object.entries(MAX_VALUE_BY_OPTION)) {
    const given = options[name as keyof typeof MAX_VALUE_BY_OPTION];
    if (typeof given === 'number' && given > most) check.problem(`"${name}" must be at most ${most}, got ${given}`);
  }
  checkTls(options, check);
  checkKeyHash(options, check);
  check.throwIfAny();
  return { ...withDefaults(PULSAR_OPTIONS, options), tls: options.tls ?? {}, clock: options.clock ?? systemClock };
}

function checkClientOrServiceUrl(options: PulsarOptions, check: OptionChecker): void {
  const { serviceUrl, client, module } = options as Readonly<Record<keyof PulsarOptions, unknown>>;
  check.methods('client', client, REQUIRED_CLIENT_METHODS, 'new Client(...) from pulsar-client');
  const missing = module === undefined ? [] : findMissingModuleMembers(module);
  if (missing.length > 0) {
    const lacks = `it has no ${missing.join(', ')}`;
    check.problem(`"module" must be the result of import('pulsar-client'), got ${describeValue(module)}: ${lacks}`);
  }
  if (client !== undefined) {
    const wrong = CLIENT_CREATION_OPTIONS.filter((name) => options[name] !== undefined);
    for (const name of wrong) {
      check.problem(`"${name}" cannot be combined with "client"; configure it on your own client`);
    }
  } else if (typeof serviceUrl !== 'string' || !/^pulsar(\+ssl)?:\/\/[^/?#@\s\0]+\/?$/.test(serviceUrl)) {
    const rule = 'must look like "pulsar://host:6650" or "pulsar+ssl://host:6651"';
    check.problem(`"serviceUrl" ${rule}, got ${describeValue(serviceUrl)}`);
  }
}

/** Goes by the name, because the transport can come from the other module format of the package. */
function isWireTransport(value: unknown): boolean {
  const { name, reader } = (value ?? {}) as Partial<Record<keyof Transport, unknown>>;
  return name === 'wire' && typeof reader === 'function';
}

/** The dashboard redrives and publishes through `readers`, which would send a key to another partition. */
function checkKeyHash({ keyHash, readers }: PulsarOptions, check: OptionChecker): void {
  if (keyHash === 'murmur3' && readers !== undefined) {
    check.problem('"keyHash: murmur3" cannot be combined with "readers"; set "producer.keyHash" on each topic instead');
  }
}

const TLS_OPTIONS = {
  trustCertsFilePath: option.nonEmptyString(),
  certificateFilePath: option.nonEmptyString(),
  privateKeyFilePath: option.nonEmptyString(),
  validateHostname: option.boolean(),
  allowInsecureConnection: option.boolean(),
} satisfies OptionTable<NonNullable<PulsarOptions['tls']>>;

function checkTls({ serviceUrl, tls }: PulsarOptions, check: OptionChecker): void {
  if (tls === undefined || !check.object('tls', tls)) return;
  checkOptions(TLS_OPTIONS, tls, check, 'tls.');
  if (typeof serviceUrl === 'string' && !serviceUrl.startsWith('pulsar+ssl://')) {
    check.problem('"tls" needs a serviceUrl that starts with pulsar+ssl://');
  }
  if ((tls['certificateFilePath'] === undefined) !== (tls['privateKeyFilePath'] === undefined)) {
    check.problem('"tls.certificateFilePath" and "tls.privateKeyFilePath" must be set together');
  }
}

/** The required and optional fields of each method. */
const AUTH_FIELDS_BY_METHOD: Readonly<Record<string, { required: readonly string[]; optional: readonly string[] }>> = {
  token: { required: ['token'], optional: [] },
  basic: { required: ['username', 'password'], optional: [] },
  tls: { required: ['certificatePath', 'privateKeyPath'], optional: [] },
  oauth2: { required: ['issuerUrl'], optional: ['clientId', 'clientSecret', 'privateKey', 'audience', 'scope'] },
};

/** Problems never include the values, which are secrets. */
function checkAuthentication(authentication: unknown, check: OptionChecker): void {
  if (!check.object('authentication', authentication)) return;
  const methods = Object.keys(AUTH_FIELDS_BY_METHOD);
  check.required(authentication, { method: `one of ${methods.join(', ')}` }, 'authentication.');
  check.oneOf('authentication.method', authentication['method'], methods);
  const method = authentication['method'];
  const fields = typeof method === 'string' && methods.includes(method) ? AUTH_FIELDS_BY_METHOD[method] : undefined;
  if (fields === undefined) return;
  const all = [...fields.required, ...fields.optional];
  check.unknownOptions(authentication, ['method', ...all], 'authentication.');
  for (const name of all) {
    const value = authentication[name];
    const isOptional = !fields.required.includes(name);
    const isSupplier = name === 'token' && typeof value === 'function';
    if ((isOptional && value === undefined) || isSupplier || (typeof value === 'string' && value !== '')) continue;
    const rule = name === 'token' ? 'a non-empty string or a function that returns one' : 'a non-empty string';
    check.problem(`"authentication.${name}" must be ${rule}`);
  }
}
