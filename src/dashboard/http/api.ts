// Runs the views' routes. Read-only mode, the change log and downloads are implemented here for all of them.
import type { IncomingMessage } from 'node:http';
import { ConfigurationError, toError } from '../../core/base/errors.js';
import type { DashboardContext } from '../context.js';
import { presentText, presentValue, renderValue } from '../present.js';
import type { RenderedValue } from '../present.js';
import { HttpError } from '../route.js';
import type { Route } from '../route.js';
import { parameters, readBody } from './parameters.js';

export interface Reply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Buffer;
}

type ApiContext = Pick<DashboardContext, 'logger' | 'readOnly'>;

export class Api {
  readonly #routes: ReadonlyMap<string, Route>;
  readonly #context: ApiContext;

  constructor(routes: readonly Route[], context: ApiContext) {
    this.#routes = new Map(routes.map((each) => [`${each.action === undefined ? 'GET' : 'POST'} ${each.path}`, each]));
    this.#context = context;
  }

  reply(request: IncomingMessage, path: string, query: URLSearchParams, signal: AbortSignal): Promise<Reply> {
    const name = `${request.method ?? ''} ${path}`;
    const route = this.#routes.get(name);
    if (route === undefined) throw new HttpError(404, `the dashboard has no route ${name}; reload the page`);
    return route.action === undefined ? this.#read(route, query, signal) : this.#change(route, request, signal);
  }

  async #read(route: Route, query: URLSearchParams, signal: AbortSignal): Promise<Reply> {
    const { download, ...params } = Object.fromEntries(query);
    let whole: RenderedValue | undefined;
    const result = await route.handle({
      ...parameters(params),
      signal,
      log: () => undefined,
      present: (name, value, redact, maxLength) => {
        const rendered = renderValue(value, redact);
        if (name === download) whole = rendered;
        const link = `${route.path}?${new URLSearchParams({ ...params, download: name }).toString()}`;
        return presentValue(rendered, link, maxLength);
      },
    });
    if (download === undefined) return json(200, result);
    if (whole === undefined) throw new HttpError(404, 'the value is no longer available; reload the page');
    return {
      status: 200,
      headers: { 'content-type': 'application/octet-stream', 'content-disposition': 'attachment' },
      body: Buffer.from(whole.text, whole.format === 'base64' ? 'base64' : 'utf8'),
    };
  }

  async #change(route: Route, request: IncomingMessage, signal: AbortSignal): Promise<Reply> {
    const { logger, readOnly } = this.#context;
    const line: Record<string, unknown> = { action: route.action, client: request.socket.remoteAddress };
    try {
      if (readOnly) throw new HttpError(403, 'the dashboard is read-only');
      const result = await route.handle({
        ...parameters(await readBody(request)),
        signal,
        log: (fields) => {
          for (const [name, value] of Object.entries(fields))
            line[name] = typeof value === 'string' ? presentText(value) : value;
        },
        present: (_, value, redact, maxLength) => presentValue(renderValue(value, redact), '', maxLength),
      });
      logger.info('dashboard change', line);
      return json(200, result);
    } catch (error) {
      logger.warn('dashboard change failed', { ...line, error: presentText(toError(error).message) });
      throw error;
    }
  }
}

export function errorReply(error: unknown): Reply {
  const otherStatus = error instanceof ConfigurationError ? 400 : 500;
  return json(error instanceof HttpError ? error.status : otherStatus, { error: presentText(toError(error).message) });
}

function json(status: number, body: unknown): Reply {
  return { status, headers: { 'content-type': 'application/json; charset=utf-8' }, body: JSON.stringify(body ?? {}) };
}
