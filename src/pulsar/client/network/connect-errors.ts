// Classifies socket errors by their Node or OpenSSL code, never by their text. Certificate errors are permanent.
import { TransportError, isError, type ErrorCode } from '../../../core/base/errors.js';
import { connectionLostError } from './server-errors.js';
import type { ResolvedTls } from './tls-options.js';

/** Node's "X509 certificate error codes" for an invalid server certificate. */
const ERROR_CODE_BY_X509_CODE: Readonly<Record<string, ErrorCode>> = {
  CERT_HAS_EXPIRED: 'CERTIFICATE_EXPIRED',
  CERT_NOT_YET_VALID: 'CERTIFICATE_EXPIRED',
  ERR_TLS_CERT_ALTNAME_INVALID: 'CERTIFICATE_NAME_MISMATCH',
  ERR_TLS_CERT_ALTNAME_FORMAT: 'CERTIFICATE_NAME_MISMATCH',
  HOSTNAME_MISMATCH: 'CERTIFICATE_NAME_MISMATCH',
  DEPTH_ZERO_SELF_SIGNED_CERT: 'CERTIFICATE_UNTRUSTED',
  SELF_SIGNED_CERT_IN_CHAIN: 'CERTIFICATE_UNTRUSTED',
  UNABLE_TO_GET_ISSUER_CERT: 'CERTIFICATE_UNTRUSTED',
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: 'CERTIFICATE_UNTRUSTED',
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: 'CERTIFICATE_UNTRUSTED',
  UNABLE_TO_DECODE_ISSUER_PUBLIC_KEY: 'CERTIFICATE_UNTRUSTED',
  CERT_SIGNATURE_FAILURE: 'CERTIFICATE_UNTRUSTED',
  CERT_CHAIN_TOO_LONG: 'CERTIFICATE_UNTRUSTED',
  CERT_REVOKED: 'CERTIFICATE_UNTRUSTED',
  CERT_UNTRUSTED: 'CERTIFICATE_UNTRUSTED',
  CERT_REJECTED: 'CERTIFICATE_UNTRUSTED',
  INVALID_CA: 'CERTIFICATE_UNTRUSTED',
  INVALID_PURPOSE: 'CERTIFICATE_UNTRUSTED',
  PATH_LENGTH_EXCEEDED: 'CERTIFICATE_UNTRUSTED',
};

/** TLS alerts that reject the client certificate (RFC 8446, 6.2). The prefix varies by OpenSSL version. */
const CLIENT_CERT_REJECTED_PATTERN =
  /^ERR_SSL_.*ALERT_(BAD_CERTIFICATE|UNSUPPORTED_CERTIFICATE|CERTIFICATE_(REVOKED|EXPIRED|UNKNOWN|REQUIRED)|UNKNOWN_CA|ACCESS_DENIED)$/;

/** OpenSSL's codes for a first answer that is not a TLS record. */
const NOT_TLS_CODE_PATTERN = /^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/;
const USE_PLAINTEXT_HINT = "use pulsar:// or the broker's TLS port, usually 6651";
const SET_CA_HINT = `set "tls.caFile" or PULSAR_TLS_CA_FILE to the PEM file of the broker's certificate authority`;
const CHECK_CA_HINT = `"tls.ca" must be the PEM text of the broker's certificate authority, not a file path; for a file, use "tls.caFile" or PULSAR_TLS_CA_FILE instead`;
const TLS_ALERT_RECORD_TYPE = 0x15;
const TLS_MAJOR_VERSION = 3;

/** Names the protocol of a server's first bytes, if it is a known one other than Pulsar's. */
export function detectWrongProtocol(first: Buffer): string | undefined {
  if (first.toString('latin1', 0, 4) === 'HTTP') {
    return 'this port speaks HTTP; use the broker port, usually 6650 (6651 with TLS)';
  }
  if (first[0] === TLS_ALERT_RECORD_TYPE && first[1] === TLS_MAJOR_VERSION) {
    return 'this port speaks TLS; use pulsar+ssl://';
  }
  return undefined;
}

/** A TLS port may close a plain connection without an alert, which looks like a broker that is shutting down. */
export function describeEarlyClose(usesTls: boolean): string {
  return `closed by the server without answering${usesTls ? '' : '; if this port expects TLS, use pulsar+ssl://'}`;
}

/** Like `socketError`, for an error during the TLS handshake. A plain broker port just closes the connection. */
export function tlsHandshakeError(what: string, error: Error, tls: ResolvedTls | undefined): TransportError {
  const code = errorCode(error);
  if (NOT_TLS_CODE_PATTERN.test(code)) {
    return connectionLostError(`${what}: this port does not speak TLS; ${USE_PLAINTEXT_HINT}`, error);
  }
  if (code !== 'ECONNRESET') return socketError(what, error, tls);
  return connectionLostError(
    `${what}: closed during the TLS handshake; if this port does not speak TLS, ${USE_PLAINTEXT_HINT}`,
    error,
  );
}

/** @param what e.g. `cannot connect to broker:6651`. */
export function socketError(what: string, error: Error, tls?: ResolvedTls): TransportError {
  const code = errorCode(error);
  const certificateCode = Object.hasOwn(ERROR_CODE_BY_X509_CODE, code) ? ERROR_CODE_BY_X509_CODE[code] : undefined;
  const text = `${what}: ${describeError(error)}`;
  if (certificateCode !== undefined) {
    const remedy =
      certificateCode === 'CERTIFICATE_UNTRUSTED' ? `; ${tls?.hasInlineCa === true ? CHECK_CA_HINT : SET_CA_HINT}` : '';
    return new TransportError(certificateCode, `${text} (${code})${remedy}`, { retriable: false, cause: error });
  }
  if (!CLIENT_CERT_REJECTED_PATTERN.test(code)) return connectionLostError(text, error);
  const message = `${what}: the broker rejected the client certificate (${code})`;
  return new TransportError('AUTHENTICATION_FAILED', message, { retriable: false, cause: error });
}

function errorCode(error: Error): string {
  const { code } = error as { readonly code?: unknown };
  return typeof code === 'string' ? code : '';
}

/** For a host with several addresses, Node reports an AggregateError with an empty message. */
function describeError(error: Error): string {
  if (error.message !== '') return error.message;
  const inner: unknown = (error as { readonly errors?: unknown }).errors;
  const texts = Array.isArray(inner) ? inner.filter(isError).map(({ message }) => message) : [];
  return texts.length === 0 ? errorCode(error) || error.name : texts.join('; ');
}
