// Obtains credentials for CONNECT and redacts them from errors.
import { PulseworkError, TransportError, toError } from '../../../core/base/errors.js';
import type { Authentication } from './authentication.js';

export interface Credentials {
  readonly authMethodName?: string;
  readonly authData?: Uint8Array;
}

/** @throws TransportError CREDENTIALS_UNAVAILABLE (retriable), AUTHENTICATION_FAILED, or the supplier's own. */
export async function fetchCredentials(
  authentication: Authentication | undefined,
  signal: AbortSignal,
): Promise<Credentials> {
  if (authentication === undefined) return {};
  const { method } = authentication;
  let data: unknown;
  try {
    data = await authentication.data(signal);
  } catch (error) {
    if (error instanceof PulseworkError) throw error;
    const text = `authentication "${method}": cannot get credentials: ${toError(error).message}`;
    throw new TransportError('CREDENTIALS_UNAVAILABLE', text, { retriable: true, cause: error });
  }
  if (typeof data === 'string') return { authMethodName: method, authData: Buffer.from(data) };
  if (data instanceof Uint8Array) return { authMethodName: method, authData: data };
  const text = `authentication "${method}": data() must return a string or a Uint8Array`;
  throw new TransportError('AUTHENTICATION_FAILED', text, { retriable: false });
}

/** Shorter strings would match parts of ordinary words. */
const MIN_REDACTED_SECRET_LENGTH = 4;

/** Redacts `secrets` from a message that may echo them. */
export function redactSecrets(text: string, secrets: readonly string[]): string {
  return secrets
    .filter((secret) => secret.length >= MIN_REDACTED_SECRET_LENGTH)
    .reduce((result, secret) => result.replaceAll(secret, '[redacted]'), text);
}
