// A minimal HTTP interface for fetching access tokens.

/** @advanced */
export interface HttpRequest {
  readonly method: 'GET' | 'POST';
  readonly url: string;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  readonly body?: string | undefined;
  /** Aborts the request, including while the response is being read. */
  readonly signal: AbortSignal;
  /** Maximum response body size. A larger response fails the request. */
  readonly maxBytes: number;
}

/** @advanced */
export interface HttpAnswer {
  readonly status: number;
  readonly body: string;
}

/**
 * Resolves with the response for any status. Does not follow redirects, which could leak credentials.
 * @throws if no response arrives or `signal` aborts.
 * @advanced
 */
export type HttpFetch = (request: HttpRequest) => Promise<HttpAnswer>;
