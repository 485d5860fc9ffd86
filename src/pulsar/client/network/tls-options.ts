// TLS options, their validation, and the secure context shared by a client's connections.
import { createSecureContext, type ConnectionOptions, type SecureContext, type SecureContextOptions } from 'node:tls';
import { isIP } from 'node:net';
import { toError } from '../../../core/base/errors.js';
import { checkOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import type { OptionChecker } from '../../../core/base/options.js';
import { normalizePem, readSecretFile } from '../authentication/secret-text.js';
import type { HostPort } from './service-url.js';

export interface TlsOptions {
  /** Trusted certificate authorities in PEM format. Replaces Node's default list. */
  readonly ca?: string | Buffer | readonly (string | Buffer)[] | undefined;
  /** The client certificate in PEM format, for mutual TLS. Requires its private `key`. */
  readonly cert?: string | Buffer | undefined;
  /** The private key of `cert`, in PEM format. */
  readonly key?: string | Buffer | undefined;
  /** The path of `ca`. This file, `certFile` and `keyFile` are read again for each new connection. */
  readonly caFile?: string | undefined;
  /** The path of `cert`. */
  readonly certFile?: string | undefined;
  /** The path of `key`. */
  readonly keyFile?: string | undefined;
  /** The passphrase of the private key. */
  readonly passphrase?: string | undefined;
  /** Whether the broker's certificate must match the host name. @default true */
  readonly verifyHostName?: boolean | undefined;
}

const PEM_OPTIONS = ['ca', 'cert', 'key'] as const;

export interface ResolvedTls {
  readonly context: () => SecureContext;
  readonly verifyHostName: boolean;
  /** Whether `ca` is set, which users may mistake for a path. */
  readonly hasInlineCa: boolean;
  /** An empty `ca`, such as an unset variable, counts as omitted. */
  readonly hasEmptyCa: boolean;
}

const TLS_OPTIONS = {
  ca: option.checkedSeparately(),
  cert: option.checkedSeparately(),
  key: option.checkedSeparately(),
  caFile: option.checkedSeparately(),
  certFile: option.checkedSeparately(),
  keyFile: option.checkedSeparately(),
  passphrase: option.checkedSeparately(),
  verifyHostName: option.boolean(),
} satisfies OptionTable<TlsOptions>;

/**
 * Builds the context up front, so that invalid or mismatched certificates and keys fail before the first connection. On
 * failure, reports to `check` and returns undefined.
 */
export function resolveTls(tls: unknown, check: OptionChecker): ResolvedTls | undefined {
  const given = tls ?? {};
  if (!check.object('tls', given)) return undefined;
  checkOptions(TLS_OPTIONS, given, check, 'tls.');
  const options: TlsOptions = { ...given };
  for (const name of PEM_OPTIONS) {
    if (options[name] !== undefined && options[`${name}File`] !== undefined) {
      check.problem(`set either "tls.${name}" or "tls.${name}File", not both`);
    }
  }
  if (((options.cert ?? options.certFile) === undefined) !== ((options.key ?? options.keyFile) === undefined)) {
    check.problem('"tls.cert" and "tls.key" must be set together');
    return undefined;
  }
  try {
    const verifyHostName = options.verifyHostName !== false;
    const context = reloadingSecureContext(options);
    return { context, verifyHostName, hasInlineCa: options.ca !== undefined, hasEmptyCa: options.ca === '' };
  } catch (error) {
    // OpenSSL's message contains no key material.
    check.problem(`"tls" is invalid: ${toError(error).message}`);
    return undefined;
  }
}

function reloadingSecureContext(options: TlsOptions): () => SecureContext {
  let context = loadContext(options);
  const hasFiles = PEM_OPTIONS.some((name) => options[`${name}File`] !== undefined);
  return () => {
    try {
      if (hasFiles) context = loadContext(options);
    } catch {
      // Files are replaced one at a time. Keep the last valid set until the new one is complete.
    }
    return context;
  };
}

function loadContext(options: TlsOptions): SecureContext {
  const { passphrase } = options;
  const settings: SecureContextOptions = passphrase === undefined ? {} : { passphrase };
  for (const name of PEM_OPTIONS) {
    const path = options[`${name}File`];
    const contents = path === undefined ? options[name] : readPemFile(path);
    if (contents !== undefined && contents !== '') settings[name] = [contents].flat().map(normalizePem);
  }
  return createSecureContext(settings);
}

/** Node silently ignores a certificate authority in another format. */
function readPemFile(path: string): string {
  const text = readSecretFile(path, `${path} is not a complete PEM file: it`);
  if (!text.includes('-----END ')) throw new Error(`${path} is not a complete PEM file`);
  return text;
}

export function tlsConnectionOptions({ host, port }: HostPort, tls: ResolvedTls): ConnectionOptions {
  return {
    host,
    port,
    secureContext: tls.context(),
    // Always verify, regardless of NODE_TLS_REJECT_UNAUTHORIZED.
    rejectUnauthorized: true,
    // SNI does not allow IP addresses. They are still checked against the certificate.
    ...(isIP(host) === 0 ? { servername: host } : {}),
    ...(tls.verifyHostName ? {} : { checkServerIdentity: () => undefined }),
  };
}
