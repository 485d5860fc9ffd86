// Calls the dashboard's server.
import { withQuery, type Query } from './router.js';
import { Store } from './store.js';
import { token } from './token.js';

const READ_TIMEOUT_MS = 45_000;

/** Counts the changes made from this tab. */
export const changes = new Store(0);

export class ApiError extends Error {
  /** The HTTP status, or 0 if there was no response. */
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export async function get<T>(path: string, query?: Query, signal?: AbortSignal): Promise<T> {
  const timeout = AbortSignal.timeout(READ_TIMEOUT_MS);
  const response = await send(withQuery(path, query), {
    signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
  });
  return (await response.json()) as T;
}

/** @param part tells apart the requests of a change that is sent in parts */
export type Post = <T = unknown>(path: string, body?: object, part?: number) => Promise<T>;

/** Each dialog has its own function, whose requests have one id. The server answers a repeat without a second change. */
export function createPost(): Post {
  // `randomUUID` needs HTTPS.
  const id = Array.from(crypto.getRandomValues(new Uint32Array(3)), (number) => number.toString(36)).join('');
  return async <T>(path: string, body: object = {}, part?: number): Promise<T> => {
    const requestId = part === undefined ? id : `${id}_${part}`;
    try {
      return (await (await send(path, { method: 'POST', body: JSON.stringify({ ...body, requestId }) })).json()) as T;
    } finally {
      changes.set(changes.value + 1);
    }
  };
}

/** A plain link could not send the token. */
export async function download(path: string, fileName: string): Promise<void> {
  const url = URL.createObjectURL(await (await send(path, {})).blob());
  Object.assign(document.createElement('a'), { href: url, download: fileName }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

async function send(path: string, init: RequestInit): Promise<Response> {
  // A character that is illegal in a header would look like a network failure.
  const headers = { 'content-type': 'application/json', 'x-pulsework-token': token.value.replace(/[^!-~]/g, '?') };
  const response = await fetch(`api/${path}`, { ...init, headers }).catch(() => {
    const doubt = init.method === 'POST' ? ' Check whether the change was made before you repeat it.' : '';
    throw new ApiError(0, `The dashboard server did not answer.${doubt}`);
  });
  if (response.ok) return response;
  const { error } = (await response.json().catch(() => ({}))) as { readonly error?: unknown };
  throw new ApiError(response.status, typeof error === 'string' ? error : `HTTP status ${response.status}`);
}
