// Runs the views' routes. Read-only mode, masking, repeats, the change log and downloads are implemented here for all.
import type { IncomingMessage } from 'node:http';
import { ConfigurationError, toError } from '../../../core/base/errors.js';
import type { Redact } from '../../../core/outcome/redaction.js';
import { maskTexts } from '../../operations/masked-texts.js';
import { renderCompact, type RenderedValue } from '../../operations/render-value.js';
import type { LogFields } from '../../../ports/logger.js';
import type { DashboardContext } from '../context.js';
import type { Masking } from '../masking.js';
import { previewText, previewValue } from '../value-preview.js';
import { HttpError, type Route, type RouteRequest } from '../route.js';
import { AnsweredRequests } from './answered-requests.js';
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

type ApiContext = Pick<DashboardContext, 'logger' | 'readOnly' | 'notifyChange'>;

export class Api {
  readonly #routes: ReadonlyMap<string, Route>;
  readonly #context: ApiContext;
  readonly #masking: Pick<Masking, 'rule'>;
  readonly #previewCache = new ValuePreviewCache();
  readonly #answered = new AnsweredRequests<Reply>();

  constructor(routes: readonly Route[], context: ApiContext, masking: Pick<Masking, 'rule'>) {
    this.#routes = new Map(
      routes.map((each) => [`${each.loggedActionName === undefined ? 'GET' : 'POST'} ${each.path}`, each]),
    );
    this.#context = context;
    this.#masking = masking;
  }

  /** Such as `GET overview`. */
  get routeNames(): readonly string[] {
    return [...this.#routes.keys()];
  }

  async reply(request: IncomingMessage, path: string, query: URLSearchParams, signal: AbortSignal): Promise<Reply> {
    const reply = await this.#route(request, path, query, signal).catch((error: unknown) =>
      errorReply(error, this.#masking.rule),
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
      createPreview: async (name, value, maxLength) => {
        const redact = this.#masking.rule;
        if (name === download) whole = await renderCompact(value, redact);
        // The reply to a download has no previews.
        if (download !== undefined) return previewValue('', undefined, '');
        const link = `${route.path}?${new URLSearchParams({ ...params, download: name }).toString()}`;
        return this.#previewCache.previewOf(link, value, redact, maxLength);
      },
    });
    if (download === undefined) return this.#maskedReply(result);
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
      const params = await readBody(request);
      return await this.#answered.answer(route.path, params, async () => {
        const result = await this.#change(route, params, signal, line);
        logger.info('dashboard change', line);
        return this.#maskedReply(result);
      });
    } catch (error) {
      // The message about invalid input may quote a payload.
      const reason =
        statusOf(error) === 400 ? 'invalid input' : previewText(toError(error).message, this.#masking.rule);
      logger.warn('dashboard change failed', { ...line, error: reason });
      throw error;
    }
  }

  /** @param line receives the route's log fields */
  async #change(
    route: Route,
    params: RouteRequest['params'],
    signal: AbortSignal,
    line: Record<string, unknown>,
  ): Promise<unknown> {
    try {
      return await route.handle({
        ...createParameterReaders(params),
        signal,
        addLogFields: (fields) => {
          for (const [name, value] of Object.entries(fields)) {
            line[name] = typeof value === 'string' ? previewText(value) : value;
          }
        },
        createPreview: (_, value, maxLength) => this.#previewCache.previewOf('', value, this.#masking.rule, maxLength),
      });
    } finally {
      this.#context.notifyChange();
    }
  }

  #maskedReply(result: unknown): Reply {
    return jsonReply(200, maskTexts(result, this.#masking.rule));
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
