// Requests to a broker's HTTP API, with the client's credentials and TLS settings.
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { text } from 'node:stream/consumers';
import { fetchCredentials } from '../authentication/credentials.js';
import { tlsConnectionOptions } from './tls-options.js';
import type { ResolvedWireOptions } from './wire-options.js';

/** A broker redirects to the owner of the topic, possibly through the leader. */
const MAX_REDIRECTS = 5;

export class HttpStatusError extends Error {
  readonly status: number;

  constructor(url: URL, status: number, reason?: string) {
    super(`${url.origin} answered HTTP ${status}${reason === undefined ? '' : ` (${reason})`}`);
    this.status = status;
  }
}

export interface HttpWriteRequest {
  readonly method: 'PUT' | 'POST' | 'DELETE';
  readonly json?: string | undefined;
}

/** A full topic name as a part of a URL. */
export function toTopicUrlPath(topic: string): string {
  const [domain = '', tenant = '', namespace = '', ...name] = topic.replace('://', '/').split('/');
  return [domain === 'topic' ? 'scalable' : domain, tenant, namespace, name.join('/')]
    .map(encodeURIComponent)
    .join('/');
}

/**
 * Sends a GET request, or `write`. Resolves with undefined if the response has no content.
 * @throws HttpStatusError, or the error of a request that fails or is aborted.
 */
export async function getJson(
  first: URL,
  options: ResolvedWireOptions,
  signal: AbortSignal,
  write?: HttpWriteRequest,
): Promise<unknown> {
  let url = first;
  for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
    const response = await sendHttpRequest(url, options, signal, write);
    const { statusCode, headers } = response;
    if (statusCode === 200 || statusCode === 204) {
      const body = await text(response);
      return body === '' ? undefined : (JSON.parse(body) as unknown);
    }
    const reason = write && /"reason":"([^"\\]{1,300})/.exec(await text(response))?.[1];
    response.resume();
    const next = statusCode === 307 && headers.location !== undefined ? new URL(headers.location, url) : undefined;
    // Credentials must not follow a redirect from HTTPS to HTTP.
    if (next?.protocol !== url.protocol) throw new HttpStatusError(url, statusCode ?? 0, reason);
    url = next;
  }
  throw new Error(`${url.origin} redirected more than ${MAX_REDIRECTS} times`);
}

async function sendHttpRequest(
  url: URL,
  options: ResolvedWireOptions,
  signal: AbortSignal,
  write: HttpWriteRequest | undefined,
): Promise<IncomingMessage> {
  const { authMethodName, authData = [] } = await fetchCredentials(options.authentication, signal);
  const headers: Record<string, string> = {};
  // A broker with `strictAuthMethod` rejects a request that does not name its method.
  if (authMethodName !== undefined) headers['x-pulsar-auth-method-name'] = authMethodName;
  if (authMethodName === 'token') headers['authorization'] = `Bearer ${Buffer.from(authData).toString()}`;
  if (authMethodName === 'basic') headers['authorization'] = `Basic ${Buffer.from(authData).toString('base64')}`;
  if (write !== undefined) headers['content-type'] = 'application/json';
  const common = { method: write?.method, headers, signal, agent: false };
  const host = url.hostname.replace(/^\[(.*)\]$/, '$1');
  const address = { host, port: url.port === '' ? 443 : Number(url.port) };
  const tls = options.tls === undefined ? { rejectUnauthorized: true } : tlsConnectionOptions(address, options.tls);
  return new Promise((resolve, reject) => {
    const sent = url.protocol === 'https:' ? httpsRequest(url, { ...tls, ...common }) : httpRequest(url, common);
    sent.on('response', resolve).on('error', reject).end(write?.json);
  });
}
