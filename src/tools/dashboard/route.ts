// How a view declares its HTTP routes.
import type { LogFields } from '../../ports/logger.js';
import type { ValuePreview } from './value-preview.js';

export interface RouteRequest {
  /** The query of a read, or the JSON body of a change. */
  readonly params: Readonly<Record<string, unknown>>;
  /** Aborts if the connection closes before the response. */
  readonly signal: AbortSignal;
  /** @throws HttpError 400 if the parameter is missing. */
  readonly text: (name: string) => string;
  readonly optionalText: (name: string) => string | undefined;
  readonly optionalNumber: (name: string) => number | undefined;
  /** Adds fields to the log line of a change. Never pass payloads. */
  readonly addLogFields: (fields: LogFields) => void;
  /**
   * Redacts and truncates a value. Its download link repeats this read and returns the value of the same `name` whole,
   * so the name must be stable and unique in the response.
   */
  readonly createPreview: (name: string, value: unknown, maxLength?: number) => Promise<ValuePreview>;
}

export interface Route {
  /** The path below `api/`. */
  readonly path: string;
  /** Names a change in the log. Undefined for a read. */
  readonly loggedActionName: string | undefined;
  /** Returns the response, or a promise of it. The server masks it, so only a text that is cut needs a rule earlier. */
  readonly handle: (request: RouteRequest) => unknown;
}

/** A GET route. It must change nothing. */
export function getRoute(path: string, handle: Route['handle']): Route {
  return { path, loggedActionName: undefined, handle };
}

/** A POST route. The server logs each call, and rejects it in read-only mode. */
export function postRoute(path: string, action: string, handle: Route['handle']): Route {
  return { path, loggedActionName: action, handle };
}

/** The browser shows the message to the user. */
export class HttpError extends Error {
  override readonly name: string = 'HttpError';
  readonly status: number;

  constructor(status: number, message: string, options?: ErrorOptions) {
    super(message, options);
    this.status = status;
  }
}
