// Runs the views' routes. Read-only mode, the change log and downloads are implemented here for all of them.
import type { IncomingMessage } from 'node:http';
import { ConfigurationError, toError } from '../../core/base/errors.js';
import type { Redact } from '../../core/outcome/redaction.js';
import { renderCompact, type RenderedValue } from '../../operations/render-value.js';
import type { LogFields } from '../../ports/logger.js';
import type { DashboardContext } from '../context.js';
import type { Masking } from '../masking.js';
import { previewText, previewValue } from '../value-preview.js';
import { HttpError, type Route } from '../route.js';
import { hideTokens } from './hidden-tokens.js';
import { createParameterReaders, readBody } from './parameters.js';
import { ValuePreviewCache } from './value-preview-cache.js';

export interface Reply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Buffer;
  /** The body is a buffer of compact JSON, which the server indents while it sends it. */
  readonly needsIndentation?: boolean;
}

type ApiContext = Pick<DashboardContext, 'logger' | 'readOnly'>;

export class Api {
  readonly #routes: ReadonlyMap<string, Route>;
  readonly #context: ApiContext;
  readonly #masking: Masking | undefined;
  readonly #previewCache = new ValuePreviewCache();

  constructor(routes: readonly Route[], context: ApiContext, masking?: Masking) {
    this.#routes = new Map(
      routes.map((each) => [`${each.loggedActionName === undefined ? 'GET' : 'POST'} ${each.path}`, each]),
    );
    this.#context = context;
    this.#masking = masking;
  }

  async reply(request: IncomingMessage, path: string, query: URLSearchParams, signal: AbortSignal): Promise<Reply> {
    const reply = await this.#route(request, path, query, signal).catch((error: unknown) =>
      // A route masks the text of its own HttpError.
      errorReply(error, error instanceof HttpError ? undefined : this.#masking?.rule),
    );
    return this.#context.readOnly ? { ...reply, body: hideTokens(reply.body) } : reply;
  }

  async #route(request: IncomingMessage, path: string, query: URLSearchParams, signal: AbortSignal): Promise<Reply> {
    const name = `${request.method ?? ''} ${path}`;
    const route = this.#routes.get(name);
    if (route === undefined) throw new HttpError(404, `the dashboard has no route ${name}; reload the page`);
    return route.loggedActionName === undefined
      ? this.#handleGet(route, query, signal)
      : this.#handlePost(route, request, signal);
  }

  async #handleGet(route: Route, query: URLSearchParams, signal: AbortSignal): Promise<Reply> {
    const { download, ...params } = Object.fromEntries(query);
    let whole: RenderedValue | undefined;
    const result = await route.handle({
      ...createParameterReaders(params),
      signal,
      addLogFields: () => undefined,
      createPreview: async (name, value, redact, maxLength) => {
        if (name === download) whole = await renderCompact(value, redact);
        // The reply to a download has no previews.
        if (download !== undefined) return previewValue('', undefined, '');
        const link = `${route.path}?${new URLSearchParams({ ...params, download: name }).toString()}`;
        return this.#previewCache.previewOf(link, value, redact, maxLength);
      },
    });
    if (download === undefined) return jsonReply(200, result);
    if (whole === undefined) throw new HttpError(404, 'the value is no longer available; reload the page');
    return {
      status: 200,
      headers: { 'content-type': 'application/octet-stream', 'content-disposition': 'attachment' },
      body: Buffer.from(whole.text, whole.format === 'base64' ? 'base64' : 'utf8'),
      needsIndentation: whole.format === 'json',
    };
  }

  async #handlePost(route: Route, request: IncomingMessage, signal: AbortSignal): Promise<Reply> {
    const { logger, readOnly } = this.#context;
    const line: Record<string, unknown> = { action: route.loggedActionName, ...clientLogFields(request) };
    try {
      if (readOnly) throw new HttpError(403, 'the dashboard is read-only');
      const result = await route.handle({
        ...createParameterReaders(await readBody(request)),
        signal,
        addLogFields: (fields) => {
          for (const [name, value] of Object.entries(fields)) {
            line[name] = typeof value === 'string' ? previewText(value) : value;
          }
        },
        createPreview: (_, value, redact, maxLength) => this.#previewCache.previewOf('', value, redact, maxLength),
      });
      logger.info('dashboard change', line);
      return jsonReply(200, result);
    } catch (error) {
      // The message about invalid input may quote a payload.
      const reason = statusOf(error) === 400 ? 'invalid input' : previewText(toError(error).message);
      logger.warn('dashboard change failed', { ...line, error: reason });
      throw error;
    }
  }
}

/** Behind a proxy, only `forwardedFor` tells callers apart. Any caller can set it. */
export function clientLogFields({ socket, headers }: IncomingMessage): LogFields {
  const forwarded = headers['x-forwarded-for'];
  return {
    client: socket.remoteAddress,
    ...(forwarded && { forwardedFor: previewText(String(forwarded), undefined, 200) }),
  };
}

export function errorReply(error: unknown, redact?: Redact): Reply {
  return jsonReply(statusOf(error), { error: previewText(toError(error).message, redact) });
}

function statusOf(error: unknown): number {
  if (error instanceof HttpError) return error.status;
  return error instanceof ConfigurationError ? 400 : 500;
}

function jsonReply(status: number, body: unknown): Reply {
  return { status, headers: { 'content-type': 'application/json; charset=utf-8' }, body: JSON.stringify(body ?? {}) };
}
