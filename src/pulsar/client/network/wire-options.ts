// Wire client options, defaults and validation.
import { ConfigurationError, describeValue } from '../../../core/base/errors.js';
import {
  checkOptions,
  defaultsOf,
  option,
  withDefaults,
  type OptionTable,
  type WithDefaults,
} from '../../../core/base/option-table.js';
import { OptionChecker, minutes, seconds } from '../../../core/base/options.js';
import { CLOCK_METHODS, type Clock } from '../../../ports/clock.js';
import type { Logger } from '../../../ports/logger.js';
import { systemEnvironment } from '../../../system/environment.js';
import type { LimitedLogger } from '../../../reporting/limited-logger.js';
import { systemClock } from '../../../system/system-clock.js';
import type { Authentication } from '../authentication/authentication.js';
import { resolveKeyRing } from '../encryption/key-ring.js';
import { MessageCrypto } from '../encryption/message-crypto.js';
import { decompressionLimitFor } from './decompression-limit.js';
import { parsePulsarOrHttpUrl, type ServiceUrl } from './service-url.js';
import { resolveTls, type ResolvedTls, type TlsOptions } from './tls-options.js';
import { createRateLimitedLogger } from './wire-log.js';

export interface WireOptions {
  /**
   * The address of the brokers or Pulsar proxies: `pulsar://host:6650[,host:port…]` or `pulsar+ssl://host:6651`. With
   * several hosts, the client starts with a random one and fails over to the next. With an `http://` or `https://` URL,
   * the client looks up the brokers there and must be able to reach them directly.
   */
  readonly serviceUrl: string;
  /** Credentials, such as `tokenAuthentication(...)` or `oauth2Authentication(...)`. @default none */
  readonly authentication?: Authentication | undefined;
  /** TLS settings. Requires a `pulsar+ssl://` or `https://` URL, or an `https://` `adminUrl`. */
  readonly tls?: TlsOptions | undefined;
  /** PEM keys for end-to-end encryption, by name. A public key encrypts; a private key also decrypts. @default none */
  readonly encryptionKeys?: Readonly<Record<string, string | Uint8Array>> | undefined;
  /**
   * The timeout for connecting, including TLS. It applies again to the Pulsar handshake.
   * @default 10 seconds, as in the Java client
   */
  readonly connectTimeoutMs?: number | undefined;
  /** The timeout for a single broker request. @default 30 seconds, as in the Java client */
  readonly requestTimeoutMs?: number | undefined;
  /** The ping interval. A connection that is silent for two intervals is closed. @default 30 seconds, as on brokers */
  readonly keepAliveMs?: number | undefined;
  /** How long `subscribe` and `publisher` retry transient failures. @default 30 seconds */
  readonly operationTimeoutMs?: number | undefined;
  /** The initial and maximum reconnect backoff. @default 100 ms and 1 minute */
  readonly reconnectMinMs?: number | undefined;
  readonly reconnectMaxMs?: number | undefined;
  /**
   * How many bytes may await a receipt, across all publishers, before `publish` waits.
   * @default 64 MiB, as in the Java client
   */
  readonly maxPendingBytes?: number | undefined;
  /**
   * The largest size of an entry after decompression. A larger entry counts as unreadable.
   * @default 1/48 of the heap limit, but at least 5 MiB and at most 64 MiB
   */
  readonly maxDecompressedBytes?: number | undefined;
  /**
   * The cluster's HTTP address, such as `http://host:8080`. A consumer that receives nothing despite a backlog reads the
   * topic's statistics there, to learn whether the subscription reached its limit of unacknowledged messages. Uses
   * `authentication` and `tls`. @default none: the client can only suspect that limit
   */
  readonly adminUrl?: string | undefined;
  /** The advertised listener to request in lookups. @default chosen by the broker */
  readonly listenerName?: string | undefined;
  /**
   * Enables key-ordered negative acknowledgements on brokers that advertise them (PIP-493, an open proposal). The
   * broker then holds back later messages of a failed key. No released broker supports this, and the protocol may
   * change.
   * @default false
   */
  readonly experimentalOrderedNegativeAck?: boolean | undefined;
  /**
   * Repeats each commit and abort to the transaction's topics. Without this, Pulsar before 5.0.2 can lose or duplicate a
   * result if a topic moves during a commit. Brokers with authorization accept the repeats only from super users.
   * The repeat costs one round trip. It also keeps empty transactions open, which count towards the broker's
   * `maxActiveTransactionsPerCoordinator`.
   * @default true
   */
  readonly repeatTransactionOutcomes?: boolean | undefined;
  /**
   * Receives the client's logs. Beyond ten similar lines in 10 s, only a count is logged. Errors thrown by the logger
   * are ignored.
   * @default the runtime's logger; none for a standalone client
   */
  readonly logger?: Logger | undefined;
  /** @default systemClock */
  readonly clock?: Clock | undefined;
  /** Returns a number in [0, 1), for jitter and host selection. @default Math.random */
  readonly random?: (() => number) | undefined;
}

const WIRE_OPTION_RULES = {
  serviceUrl: option.checkedSeparately(),
  authentication: option.custom((check, _, value) => checkAuthentication(value, check)),
  tls: option.checkedSeparately(),
  encryptionKeys: option.checkedSeparately(),
  connectTimeoutMs: option.durationMs({ minMs: 1, default: seconds(10) }),
  requestTimeoutMs: option.durationMs({ minMs: 1, default: seconds(30) }),
  keepAliveMs: option.durationMs({ minMs: 1, default: seconds(30) }),
  operationTimeoutMs: option.durationMs({ default: seconds(30) }),
  reconnectMinMs: option.durationMs({ minMs: 1, default: 100 }),
  reconnectMaxMs: option.checkedSeparately({ default: minutes(1) }),
  maxPendingBytes: option.positiveInteger({ default: 64 * 1024 * 1024 }),
  maxDecompressedBytes: option.positiveInteger(),
  adminUrl: option.custom((check, _, value) => checkAdminUrl(value, check)),
  listenerName: option.nonEmptyString(),
  experimentalOrderedNegativeAck: option.boolean({ default: false }),
  repeatTransactionOutcomes: option.boolean({ default: true }),
  logger: option.methods(['debug', 'info', 'warn', 'error'], 'e.g. consoleLogger()'),
  clock: option.methods(CLOCK_METHODS, 'e.g. systemClock'),
  random: option.function(),
} satisfies OptionTable<WireOptions>;

export const DEFAULT_WIRE_OPTIONS = defaultsOf(WIRE_OPTION_RULES);

export interface ResolvedWireOptions extends Omit<
  WithDefaults<WireOptions, typeof WIRE_OPTION_RULES>,
  'serviceUrl' | 'tls' | 'encryptionKeys'
> {
  readonly serviceUrl: ServiceUrl;
  /** For every connection that uses TLS. With a plain service URL, those are the requests to `adminUrl`. */
  readonly tls: ResolvedTls | undefined;
  readonly encryption: MessageCrypto;
  readonly maxDecompressedBytes: number;
  /** Suppresses repeated lines, see `LimitedLogger`. */
  readonly logger: LimitedLogger | undefined;
  readonly clock: Clock;
  readonly random: () => number;
}

/** @throws ConfigurationError with every problem. */
export function resolveWireOptions(options: WireOptions): ResolvedWireOptions {
  const check = new OptionChecker('wire');
  if (!check.object('options', options)) throw new ConfigurationError(check.problems);
  const serviceUrl = parsePulsarOrHttpUrl(options.serviceUrl);
  if (typeof serviceUrl === 'string') {
    check.problem(`"serviceUrl" ${serviceUrl}, got ${describeValue(withoutUserInfo(options.serviceUrl))}`);
  }
  checkOptions(WIRE_OPTION_RULES, options, check);
  const {
    encryptionKeys,
    logger,
    clock = systemClock,
    ...settings
  } = withDefaults(WIRE_OPTION_RULES, options as WireOptions);
  check.durationMs('reconnectMaxMs', options.reconnectMaxMs, { minMs: settings.reconnectMinMs });
  const usesTls = typeof serviceUrl !== 'string' && serviceUrl.tls;
  const adminUsesTls = typeof options.adminUrl === 'string' && options.adminUrl.startsWith('https://');
  if (options.tls !== undefined && typeof serviceUrl !== 'string' && !usesTls && !adminUsesTls) {
    check.problem('"tls" needs a serviceUrl that starts with pulsar+ssl://, or an adminUrl that starts with https://');
  }
  checkTlsAuthentication(options, usesTls, check);
  const tls = usesTls || options.tls !== undefined ? resolveTls(options.tls, check) : undefined;
  const encryption = new MessageCrypto(resolveKeyRing(encryptionKeys, check));
  check.throwIfAny();
  return {
    ...settings,
    serviceUrl: serviceUrl as ServiceUrl,
    tls,
    encryption,
    maxDecompressedBytes: settings.maxDecompressedBytes ?? decompressionLimitFor(systemEnvironment.heapLimitBytes()),
    reconnectMaxMs: Math.max(settings.reconnectMaxMs, settings.reconnectMinMs),
    logger: logger && createRateLimitedLogger(logger, clock),
    clock,
    random: settings.random ?? systemEnvironment.random,
  };
}

function checkAuthentication(authentication: unknown, check: OptionChecker): void {
  if (!check.object('authentication', authentication)) return;
  const { method, data } = authentication;
  check.required(
    authentication,
    { method: 'the name of a method such as token', data: 'a function that returns the credentials' },
    'authentication.',
  );
  check.nonEmptyString('authentication.method', method);
  check.function('authentication.data', data);
  check.function('authentication.refused', authentication['refused']);
}

function checkTlsAuthentication({ authentication, tls }: WireOptions, usesTls: boolean, check: OptionChecker): void {
  if ((authentication as Authentication | null | undefined)?.method !== 'tls') return;
  if (usesTls && (tls?.cert ?? tls?.certFile) !== undefined) return;
  check.problem('TLS authentication needs pulsar+ssl:// and the client\'s "tls.cert" and "tls.key"');
}

/** Keeps a password that was put in a URL by mistake out of logs. */
function withoutUserInfo(url: unknown): unknown {
  return typeof url === 'string' ? url.replace(/\/\/.*@/, '//[redacted]@') : url;
}

function checkAdminUrl(adminUrl: unknown, check: OptionChecker): void {
  if (typeof adminUrl === 'string' && /^https?:\/\/[^@?#]+$/.test(adminUrl) && URL.canParse(adminUrl)) return;
  check.problem(
    `"adminUrl" must look like http://host:8080 or https://host:8443, got ${describeValue(withoutUserInfo(adminUrl))}`,
  );
}
