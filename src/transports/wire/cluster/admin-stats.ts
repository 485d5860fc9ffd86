// Asks the broker's HTTP admin API whether a subscription is blocked. The binary protocol does not expose this.
import { get as httpGet } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { get as httpsGet } from 'node:https';
import { json } from 'node:stream/consumers';
import { credentialsOf } from '../authentication/credentials.js';
import { tlsConnection } from '../network/tls-options.js';
import type { ResolvedWireOptions } from '../network/wire-options.js';

/** A broker redirects to the owner of the topic, possibly through the leader. */
const MAX_REDIRECTS = 5;

interface TopicStats {
  readonly subscriptions?: Readonly<Record<string, { readonly blockedSubscriptionOnUnackedMsgs?: boolean }>>;
}

export interface StatsRequest {
  readonly adminUrl: string;
  /** Full name, with its partition. */
  readonly topic: string;
  readonly subscription: string;
  readonly signal: AbortSignal;
}

/** @throws if the request fails or is aborted. */
export async function isSubscriptionBlocked(request: StatsRequest, options: ResolvedWireOptions): Promise<boolean> {
  const { adminUrl, topic, subscription, signal } = request;
  const path = topic.replace('://', '/').split('/').map(encodeURIComponent).join('/');
  const query = 'subscriptionBacklogSize=false&excludePublishers=true&excludeConsumers=true';
  let url = new URL(`${adminUrl.replace(/\/$/, '')}/admin/v2/${path}/stats?${query}`);
  for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
    const response = await get(url, options, signal);
    const { statusCode, headers } = response;
    if (statusCode === 200) {
      const stats = (await json(response)) as TopicStats;
      return stats.subscriptions?.[subscription]?.blockedSubscriptionOnUnackedMsgs === true;
    }
    response.resume();
    const next = statusCode === 307 && headers.location !== undefined ? new URL(headers.location, url) : undefined;
    // Credentials must not follow a redirect from HTTPS to HTTP.
    if (next?.protocol !== url.protocol) throw new Error(`${url.origin} answered HTTP ${String(statusCode)}`);
    url = next;
  }
  throw new Error(`${url.origin} redirected more than ${MAX_REDIRECTS} times`);
}

async function get(url: URL, options: ResolvedWireOptions, signal: AbortSignal): Promise<IncomingMessage> {
  const { authMethodName, authData = [] } = await credentialsOf(options.authentication, signal);
  const headers: Record<string, string> = {};
  if (authMethodName === 'token') headers['authorization'] = `Bearer ${Buffer.from(authData).toString()}`;
  if (authMethodName === 'basic') headers['authorization'] = `Basic ${Buffer.from(authData).toString('base64')}`;
  const common = { headers, signal, agent: false };
  const address = { host: url.hostname, port: url.port === '' ? 443 : Number(url.port) };
  const tls = options.tls && tlsConnection(address, options.tls);
  return new Promise((resolve, reject) => {
    const sent = url.protocol === 'https:' ? httpsGet(url, { ...tls, ...common }) : httpGet(url, common);
    sent.on('response', resolve).on('error', reject);
  });
}
