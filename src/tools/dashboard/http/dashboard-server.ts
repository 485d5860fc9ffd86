// The HTTP server: connections, security headers and static files.
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { extname } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { PulseworkError, toError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { indentInChunks, indentedSize } from '../../operations/json-layout.js';
import type { Logger } from '../../../ports/logger.js';
import { LimitedLogger } from '../../../reporting/limited-logger.js';
import { systemClock } from '../../../system/system-clock.js';
import { DEFAULT_HOST, DEFAULT_PORT, type DashboardOptions } from '../dashboard-options.js';
import { previewText } from '../value-preview.js';
import { HttpError } from '../route.js';
import type { AccessControl } from './access.js';
import { clientLogFields, errorReply, type Api, type Reply } from './api.js';
import { loadAssets } from './assets.js';

const SECURITY_HEADERS = {
  'content-security-policy': [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join('; '),
  'cache-control': 'no-store',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
};

const CONTENT_TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html',
  '.js': 'text/javascript',
  '.css': 'text/css',
  '.svg': 'image/svg+xml',
};

/** In 10 s. A summary line counts the rest. */
const MAX_LOGGED_REJECTIONS = 20;
/** Leaves file descriptors for the worker. A browser opens up to six connections. */
const MAX_CONNECTIONS = 256;
/** The keep-alive timeout exceeds the 60 s that proxies commonly keep an idle connection. */
const TIMEOUTS = { headersTimeout: seconds(30), requestTimeout: seconds(60), keepAliveTimeout: seconds(65) };

export class DashboardServer {
  readonly #server: Server = createServer(TIMEOUTS, (request, response) => void this.#serve(request, response));
  readonly #api: Api;
  readonly #access: AccessControl;
  readonly #logger: LimitedLogger;

  constructor(api: Api, access: AccessControl, logger: Logger) {
    this.#api = api;
    this.#access = access;
    this.#logger = new LimitedLogger({ logger, clock: systemClock, maxRepeats: MAX_LOGGED_REJECTIONS });
    this.#server.maxConnections = MAX_CONNECTIONS;
  }

  get url(): string | undefined {
    const bound = this.#server.address() as AddressInfo | null;
    if (bound === null) return undefined;
    // Browsers cannot open a wildcard address.
    const address = bound.address === '0.0.0.0' || bound.address === '::' ? DEFAULT_HOST : bound.address;
    return `http://${address.includes(':') ? `[${address}]` : address}:${bound.port}/`;
  }

  async listen({ host = DEFAULT_HOST, port }: DashboardOptions, preferredPort: number = DEFAULT_PORT): Promise<void> {
    try {
      await once(this.#server.listen({ host, port: port ?? preferredPort }), 'listening');
      this.#server.on('error', (error) => this.#logger.warn('dashboard server error', { error }));
    } catch (error) {
      // Several workers on one machine must start with default options.
      if (port === undefined) return this.listen({ host, port: 0 });
      const { code, message } = error as NodeJS.ErrnoException;
      const why = code === 'EADDRINUSE' ? 'the port is in use; choose another, or 0 for a free one' : message;
      throw new PulseworkError('START_FAILED', `the dashboard cannot listen on ${host}, port ${port}: ${why}`, {
        cause: error,
      });
    }
  }

  /** Does not wait for open connections or pending responses. */
  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
    this.#logger.close();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const disconnected = new AbortController();
    response.once('close', () => {
      if (!response.writableEnded) disconnected.abort();
    });
    const { status, headers, body, needsIndentation } = await this.#reply(request, disconnected.signal).catch(
      errorReply,
    );
    const json = needsIndentation === true && typeof body !== 'string' ? body : undefined;
    const size = json === undefined ? Buffer.byteLength(body) : indentedSize(json);
    response.writeHead(status, { ...SECURITY_HEADERS, ...headers, 'content-length': size });
    if (json === undefined) response.end(body);
    // This fails only if the client disconnects.
    else await pipeline(indentInChunks(json), response).catch(() => undefined);
  }

  async #reply(request: IncomingMessage, signal: AbortSignal): Promise<Reply> {
    this.#checkRequest(request, () => this.#access.checkHost(request.headers));
    const { publicPathPrefix } = this.#access;
    const [fullPath = '', query] = (request.url ?? '').split(/\?(.*)/);
    // The page uses relative URLs, so its own must end in a slash.
    if (fullPath === publicPathPrefix) return { status: 307, headers: { location: `${publicPathPrefix}/` }, body: '' };
    const path = fullPath.slice(fullPath.startsWith(`${publicPathPrefix}/`) ? publicPathPrefix.length + 1 : 1);
    if (!path.startsWith('api/')) return replyWithAsset(request, path || 'index.html');
    this.#checkRequest(request, () => this.#access.checkOriginAndToken(request.headers));
    return this.#api.reply(request, path.slice('api/'.length), new URLSearchParams(query), signal);
  }

  /** Logs a rejection, except of a read without a token, which every visit to the sign-in page makes. */
  #checkRequest(request: IncomingMessage, check: () => void): void {
    try {
      check();
    } catch (error) {
      const { method, url = '', headers } = request;
      // The query may hold a search for a secret.
      const fields = {
        method,
        path: previewText(url.split('?')[0] ?? ''),
        reason: previewText(toError(error).message),
      };
      if (method !== 'GET' || headers['x-pulsework-token']) {
        this.#logger.warn(`dashboard ${method === 'GET' ? 'read' : 'change'} rejected`, {
          ...fields,
          ...clientLogFields(request),
        });
      }
      throw error;
    }
  }
}

/** Assets contain no application data, and the sign-in page needs them, so they require no token. */
async function replyWithAsset({ method }: IncomingMessage, name: string): Promise<Reply> {
  const body = (await loadAssets())[name];
  if (typeof body !== 'string' || (method !== 'GET' && method !== 'HEAD')) throw new HttpError(404, 'not found');
  const type = CONTENT_TYPES[extname(name)] ?? 'text/plain';
  return { status: 200, headers: { 'content-type': `${type}; charset=utf-8` }, body };
}
