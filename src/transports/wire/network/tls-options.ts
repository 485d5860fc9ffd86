// TLS options, their validation, and the secure context shared by a client's connections.
import { createSecureContext } from 'node:tls';
import type { ConnectionOptions, SecureContext, SecureContextOptions } from 'node:tls';
import { isIP } from 'node:net';
import { toError } from '../../../core/base/errors.js';
import type { OptionChecker } from '../../../core/base/options.js';
import type { HostPort } from './service-url.js';

export interface TlsOptions {
  /** Trusted certificate authorities in PEM format. Replaces Node's default list. */
  readonly ca?: string | Buffer | readonly (string | Buffer)[] | undefined;
  /** The client certificate in PEM format, for mutual TLS. Requires its private `key`. */
  readonly cert?: string | Buffer | undefined;
  readonly key?: string | Buffer | undefined;
  readonly passphrase?: string | undefined;
  /** Whether the broker's certificate must match the host name. @default true */
  readonly verifyHostName?: boolean | undefined;
}

export interface ResolvedTls {
  readonly context: SecureContext;
  readonly verifyHostName: boolean;
}

/**
 * Builds the context up front, so that invalid or mismatched certificates and keys fail before the first connection. On
 * failure, reports to `check` and returns undefined.
 */
export function resolveTls(tls: unknown, check: OptionChecker): ResolvedTls | undefined {
  const given = tls ?? {};
  if (!check.object('tls', given)) return undefined;
  check.unknownOptions(given, ['ca', 'cert', 'key', 'passphrase', 'verifyHostName'], 'tls.');
  check.boolean('tls.verifyHostName', given['verifyHostName']);
  const { ca, cert, key, passphrase, verifyHostName } = given as TlsOptions;
  if ((cert === undefined) !== (key === undefined)) {
    check.problem('"tls.cert" and "tls.key" must be set together');
    return undefined;
  }
  const files = Object.entries({ ca, cert, key, passphrase }).filter(([, value]) => value !== undefined);
  try {
    const context = createSecureContext(Object.fromEntries(files) as SecureContextOptions);
    return { context, verifyHostName: verifyHostName !== false };
  } catch (error) {
    // OpenSSL's message contains no key material.
    check.problem(`"tls" is invalid: ${toError(error).message}`);
    return undefined;
  }
}

export function tlsConnection({ host, port }: HostPort, tls: ResolvedTls): ConnectionOptions {
  return {
    host,
    port,
    secureContext: tls.context,
    // Always verify, regardless of NODE_TLS_REJECT_UNAUTHORIZED.
    rejectUnauthorized: true,
    // SNI does not allow IP addresses. They are still checked against the certificate.
    ...(isIP(host) === 0 ? { servername: host } : {}),
    ...(tls.verifyHostName ? {} : { checkServerIdentity: () => undefined }),
  };
}
