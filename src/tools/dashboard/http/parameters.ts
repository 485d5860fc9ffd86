// Reads and validates the parameters of a request.
import type { IncomingMessage } from 'node:http';
import { HttpError, type RouteRequest } from '../route.js';

type Params = RouteRequest['params'];
export type ParameterReaders = Pick<RouteRequest, 'params' | 'text' | 'optionalText' | 'optionalNumber'>;

const MAX_BODY_BYTES = 1_024 * 1_024;

export async function readBody(request: IncomingMessage): Promise<Params> {
  // A form on another site cannot send this type.
  if (!/^application\/json\s*(;|$)/i.test(request.headers['content-type'] ?? '')) {
    throw new HttpError(415, 'send the body as application/json');
  }
  const chunks: Buffer[] = [];
  let bytes = 0;
  // Discards the excess, because a browser does not read the response until it has sent the body.
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes <= MAX_BODY_BYTES) chunks.push(chunk);
  }
  if (bytes > MAX_BODY_BYTES) throw new HttpError(413, 'the request is larger than 1 MiB; use the pulsework command');
  try {
    const body: unknown = JSON.parse(Buffer.concat(chunks).toString());
    if (typeof body === 'object' && body !== null && !Array.isArray(body)) return body as Params;
  } catch {
    // Reported below, like any other body that is not an object.
  }
  throw new HttpError(400, 'the body must be a JSON object');
}

export function createParameterReaders(params: Params): ParameterReaders {
  const optionalText = (name: string): string | undefined => {
    const value = params[name];
    if (value === undefined || typeof value === 'string') return value;
    throw new HttpError(400, `"${name}" must be a string`);
  };
  return {
    params,
    optionalText,
    text: (name) => {
      const value = optionalText(name);
      if (value === undefined) throw new HttpError(400, `"${name}" is required`);
      return value;
    },
    optionalNumber: (name) => {
      const value = params[name];
      if (value === undefined || value === '') return undefined;
      const number = typeof value === 'string' ? Number(value) : value;
      if (typeof number === 'number' && Number.isFinite(number)) return number;
      throw new HttpError(400, `"${name}" must be a number`);
    },
  };
}
