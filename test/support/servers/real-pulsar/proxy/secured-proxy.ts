// A Pulsar Proxy that requires a token, in front of a broker of its own that authorizes the client's role.
import { ADMIN, BrokerSecurity } from '../broker-security.js';
import { freePorts } from '../free-ports.js';
import { startPulsar, type PulsarOptions, type RealPulsar } from '../real-pulsar.js';
import type { ProxyAccess } from './proxy-access.js';
import { startProxy, type PulsarProxy } from './pulsar-proxy.js';

/** Which hops use TLS. */
export const TLS_HOPS = ['to-proxy', 'to-broker', 'both', 'none'] as const;

export interface SecuredProxy {
  /** Also accepts clients without credentials, for setting up tests. */
  readonly broker: RealPulsar;
  readonly proxy: PulsarProxy;
  /** @param role a superuser by default. */
  access(role?: string): ProxyAccess;
  stop(): Promise<void>;
}

export async function startSecuredProxy(
  hops: (typeof TLS_HOPS)[number],
  options: PulsarOptions = {},
): Promise<SecuredProxy> {
  const security = await BrokerSecurity.create();
  const {
    tokenSecretKey = '',
    tlsCertificateFilePath = '',
    tlsKeyFilePath = '',
    tlsTrustCertsFilePath = '',
  } = security.settings;
  const roles = { proxyRoles: 'proxy', superUserRoles: `${security.settings['superUserRoles']},proxy` };
  const settings = { ...security.settings, ...roles, authenticateOriginalAuthData: true, ...options.settings };
  const broker = await startPulsar({ ...options, proxies: 0, settings });
  const [servicePortTls = 0] = await freePorts(1);
  const proxy = await startProxy(broker, {
    servicePortTls,
    tlsCertificateFilePath,
    tlsKeyFilePath,
    tokenSecretKey,
    authenticationEnabled: true,
    authenticationProviders: 'org.apache.pulsar.broker.authentication.AuthenticationProviderToken',
    forwardAuthorizationCredentials: true,
    brokerClientAuthenticationPlugin: 'org.apache.pulsar.client.impl.auth.AuthenticationToken',
    brokerClientAuthenticationParameters: `token:${security.token('proxy')}`,
    ...((hops === 'to-broker' || hops === 'both') && {
      tlsEnabledWithBroker: true,
      // In its zero-copy mode, the proxy passes the bytes of a plain client to the broker's TLS port unencrypted.
      proxyZeroCopyModeEnabled: false,
      brokerServiceURLTLS: security.tlsUrl,
      brokerWebServiceURLTLS: broker.adminUrl,
      brokerClientTrustCertsFilePath: tlsTrustCertsFilePath,
      brokerProxyAllowedTargetPorts: new URL(security.tlsUrl).port,
    }),
  });
  const usesTls = hops === 'to-proxy' || hops === 'both';
  return {
    broker,
    proxy,
    access: (role = ADMIN) => ({
      serviceUrl: usesTls ? `pulsar+ssl://127.0.0.1:${servicePortTls}` : proxy.serviceUrl,
      token: security.token(role),
      ca: usesTls ? security.authority.ca : undefined,
    }),
    async stop() {
      await Promise.all([proxy.stop(), broker.stop()]);
      security.remove();
    },
  };
}
