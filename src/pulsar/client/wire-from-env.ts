// Configures the wire transport from environment variables.
import { toError } from '../../core/base/errors.js';
import { OptionChecker, withoutUndefined } from '../../core/base/options.js';
import { systemEnvironment } from '../../system/environment.js';
import {
  tlsAuthentication,
  tokenAuthentication,
  tokenFileAuthentication,
  type Authentication,
} from './authentication/authentication.js';
import { oauth2Authentication } from './authentication/oauth2-authentication.js';
import { readSecretFile } from './authentication/secret-text.js';
import { parsePulsarOrHttpUrl } from './network/service-url.js';
import type { TlsOptions } from './network/tls-options.js';
import type { WireOptions } from './network/wire-options.js';
import { wire, type WireTransport } from './wire-transport.js';

type EnvReader = (name: string) => string | undefined;

/**
 * Creates a wire transport from `PULSAR_URL`, `PULSAR_TOKEN`, `PULSAR_TOKEN_FILE`, `PULSAR_OAUTH2_*`, `PULSAR_TLS_*`,
 * `PULSAR_ADMIN_URL` and `PULSAR_LISTENER_NAME`. An empty variable counts as unset.
 * @param overrides options that take precedence over the variables.
 * @param env defaults to `process.env`.
 * @throws ConfigurationError if `PULSAR_URL` is missing, variables conflict or a file cannot be read.
 * @example
 * const transport = wireFromEnv();
 */
export function wireFromEnv(
  overrides: { readonly [K in keyof WireOptions]?: WireOptions[K] | undefined } = {},
  env?: Readonly<Record<string, string | undefined>>,
): WireTransport {
  return wire(wireOptionsFromEnv(overrides, env));
}

/** The options that `wireFromEnv` passes to `wire`. @throws ConfigurationError */
export function wireOptionsFromEnv(...[overrides = {}, env]: Parameters<typeof wireFromEnv>): WireOptions {
  const variable: EnvReader = (name) => {
    const value = (env === undefined ? systemEnvironment.getVariable(name) : env[name])?.trim();
    return value === '' ? undefined : value;
  };
  const check = new OptionChecker('wireFromEnv');
  check.object('overrides', overrides);
  check.throwIfAny();
  const serviceUrl = overrides.serviceUrl ?? variable('PULSAR_URL') ?? '';
  const parsed = parsePulsarOrHttpUrl(serviceUrl);
  if (serviceUrl === '') check.problem('PULSAR_URL is not set; set it to an address such as pulsar://localhost:6650');
  else if (typeof parsed === 'string' && overrides.serviceUrl === undefined) check.problem(`PULSAR_URL ${parsed}`);
  const tls = overrides.tls ?? readTlsOptions(variable, check);
  const authentication = overrides.authentication ?? readAuthentication(variable, check);
  check.throwIfAny();
  const addresses = { adminUrl: variable('PULSAR_ADMIN_URL'), listenerName: variable('PULSAR_LISTENER_NAME') };
  return { ...addresses, ...withoutUndefined(overrides), serviceUrl, tls, authentication };
}

function readTlsOptions(variable: EnvReader, check: OptionChecker): TlsOptions | undefined {
  const verify = variable('PULSAR_TLS_VERIFY_HOSTNAME')?.toLowerCase();
  check.oneOf('PULSAR_TLS_VERIFY_HOSTNAME', verify, ['true', 'false']);
  const tls = withoutUndefined({
    caFile: variable('PULSAR_TLS_CA_FILE'),
    certFile: variable('PULSAR_TLS_CERT_FILE'),
    keyFile: variable('PULSAR_TLS_KEY_FILE'),
    passphrase: variable('PULSAR_TLS_KEY_PASSPHRASE'),
    verifyHostName: verify === undefined ? undefined : verify === 'true',
  });
  if ((tls.certFile === undefined) !== (tls.keyFile === undefined)) {
    check.problem('PULSAR_TLS_CERT_FILE and PULSAR_TLS_KEY_FILE must be set together');
  }
  return Object.keys(tls).length === 0 ? undefined : tls;
}

function readAuthentication(variable: EnvReader, check: OptionChecker): Authentication | undefined {
  const token = variable('PULSAR_TOKEN');
  const tokenFile = variable('PULSAR_TOKEN_FILE');
  const oauth2 = withoutUndefined({
    issuerUrl: variable('PULSAR_OAUTH2_ISSUER_URL'),
    clientId: variable('PULSAR_OAUTH2_CLIENT_ID'),
    clientSecret: variable('PULSAR_OAUTH2_CLIENT_SECRET'),
    keyFile: variable('PULSAR_OAUTH2_KEY_FILE'),
    audience: variable('PULSAR_OAUTH2_AUDIENCE'),
    scope: variable('PULSAR_OAUTH2_SCOPE'),
  });
  const methods: Map<string, () => Authentication> = new Map();
  if (token !== undefined) methods.set('PULSAR_TOKEN', () => tokenAuthentication(token));
  if (tokenFile !== undefined) methods.set('PULSAR_TOKEN_FILE', () => tokenFileAuthentication(tokenFile));
  if (Object.keys(oauth2).length > 0) {
    const { keyFile: path } = oauth2;
    methods.set('PULSAR_OAUTH2_*', () =>
      oauth2Authentication({ ...oauth2, keyFile: path === undefined ? undefined : readSecretFile(path) }),
    );
  }
  if (methods.size > 1) check.problem(`${[...methods.keys()].join(' and ')} are set; keep only one of them`);
  for (const [name, create] of methods) {
    try {
      return create();
    } catch (error) {
      check.problem(`${name}: ${toError(error).message}`);
    }
  }
  return variable('PULSAR_TLS_CERT_FILE') === undefined ? undefined : tlsAuthentication();
}
