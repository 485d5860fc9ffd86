// GET requests to a broker's HTTP API, with the client's credentials and TLS settings.
import { get as httpGet, type IncomingMessage } from 'node:http';
import { get as httpsGet } from 'node:https';
import { json } from 'node:stream/consumers';
import { credentialsOf } from '../authentication/credentials.js';
import { tlsConnection } from './tls-options.js';
import type { ResolvedWireOptions } from './wire-options.js';

/** A broker redirects to the owner of the topic, possibly through the leader. */
const MAX_REDIRECTS = 5;

export class HttpStatusError extends Error {
  readonly status: number;

  constructor(url: URL, status: number) {
    super(`${url.origin} answered HTTP ${status}`);
    this.status = status;
  }
}

/** A full topic name as a part of a URL. */
export function topicPath(topic: string): string {
  const [domain = '', tenant = '', namespace = '', ...name] = topic.replace('://', '/').split('/');
  return [domain, tenant, namespace, name.join('/')].map(encodeURIComponent).join('/');
}

/** @throws HttpStatusError, or the error of a request that fails or is aborted. */
export async function getJson(first: URL, options: ResolvedWireOptions, signal: AbortSignal): Promise<unknown> {
  let url = first;
  for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
    const response = await get(url, options, signal);
    const { statusCode, headers } = response;
    if (statusCode === 200) return json(response);
    response.resume();
    const next = statusCode === 307 && headers.location !== undefined ? new URL(headers.location, url) : undefined;
    // Credentials must not follow a redirect from HTTPS to HTTP.
    if (next?.protocol !== url.protocol) throw new HttpStatusError(url, statusCode ?? 0);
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
