// Creates an official client from the transport's options.
import { LOG_LEVELS, hideIfSecret } from './client-log.js';
import { keepFirstClientAlive } from './retained-objects.js';
import type { OfficialClient, OfficialModule } from './official-client.js';
import { toTransportError } from './official-errors.js';
import type { PulsarAuthentication, ResolvedPulsarOptions } from './pulsar-options.js';
import type { TokenSupplier } from './token-supplier.js';

/** Makes the user's token supplier safe for the addon to call. */
type TokenSupplierWrapper = (supplier: TokenSupplier) => () => Promise<string>;

export function hasTokenSupplier({ authentication }: ResolvedPulsarOptions): boolean {
  return authentication?.method === 'token' && typeof authentication.token === 'function';
}

/** @throws TransportError */
export function createClient(
  module: OfficialModule,
  options: ResolvedPulsarOptions,
  guard: TokenSupplierWrapper,
): OfficialClient {
  try {
    // The first client is never freed, and a client with a token supplier must be. An unused one takes that place.
    if (hasTokenSupplier(options)) {
      keepFirstClientAlive(
        module,
        () => new module.Client(toClientConfig(module, { ...options, authentication: undefined }, guard)),
      );
    }
    return new module.Client(toClientConfig(module, options, guard));
  } catch (error) {
    throw toTransportError('creating the client', error);
  }
}

/**
 * Returns a fresh object, because the client mutates it. Omits unset options: the client treats `undefined` as a value.
 */
function toClientConfig(
  module: OfficialModule,
  { authentication, tls, ...options }: ResolvedPulsarOptions,
  guard: TokenSupplierWrapper,
): Record<string, unknown> {
  const config: Record<string, unknown> = {
    serviceUrl: options.serviceUrl,
    operationTimeoutSeconds: Math.ceil(options.operationTimeoutMs / 1_000),
    connectionTimeoutMs: Math.ceil(options.connectTimeoutMs),
    ioThreads: options.ioThreads,
    listenerName: options.listenerName,
    // The adapter needs the warnings even if the user does not want them logged.
    logLevel: LOG_LEVELS.indexOf(options.logLevel === 'error' ? 'warn' : options.logLevel),
    tlsTrustCertsFilePath: hideIfSecret(tls.trustCertsFilePath),
    tlsCertificateFilePath: hideIfSecret(tls.certificateFilePath),
    tlsPrivateKeyFilePath: hideIfSecret(tls.privateKeyFilePath),
    tlsValidateHostname: tls.validateHostname ?? true,
    tlsAllowInsecureConnection: tls.allowInsecureConnection ?? false,
    authentication: authentication && createAuthentication(module, authentication, guard),
  };
  return Object.fromEntries(Object.entries(config).filter(([, value]) => value !== undefined));
}

function createAuthentication(
  module: OfficialModule,
  given: PulsarAuthentication,
  guard: TokenSupplierWrapper,
): object {
  switch (given.method) {
    case 'token': {
      const { token } = given;
      const safe = typeof token === 'string' ? token : guard(token);
      return new module.AuthenticationToken({ token: safe });
    }
    case 'basic':
      return new module.AuthenticationBasic({ username: given.username, password: given.password });
    case 'tls':
      return new module.AuthenticationTls({
        certificatePath: hideIfSecret(given.certificatePath),
        privateKeyPath: hideIfSecret(given.privateKeyPath),
      });
    case 'oauth2':
      return new module.AuthenticationOauth2({
        type: 'client_credentials',
        issuer_url: given.issuerUrl,
        ...(given.clientId !== undefined && { client_id: given.clientId }),
        ...(given.clientSecret !== undefined && { client_secret: given.clientSecret }),
        ...(given.privateKey !== undefined && { private_key: hideIfSecret(given.privateKey) }),
        ...(given.audience !== undefined && { audience: given.audience }),
        ...(given.scope !== undefined && { scope: given.scope }),
      });
  }
}
