// Implements HttpFetch with Node's HTTP clients.
import type { IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { HttpAnswer, HttpFetch, HttpRequest } from '../ports/http.js';

export const systemHttp: HttpFetch = async (request) => {
  const { method, url, headers = {}, body, signal, maxBytes } = request;
  // `fetch` cannot ignore this variable. It is still the first choice, because it uses the application's proxy dispatcher.
  if (process.env['NODE_TLS_REJECT_UNAUTHORIZED'] === '0' && new URL(url).protocol === 'https:') {
    return sendVerified(request);
  }
  const response = await fetch(url, { method, headers, body: body ?? null, signal, redirect: 'manual' });
  return { status: response.status, body: await readBody(response.body, maxBytes) };
};

async function sendVerified({ method, url, headers = {}, body, signal, maxBytes }: HttpRequest): Promise<HttpAnswer> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    httpsRequest(url, { method, headers, signal, rejectUnauthorized: true }, resolve).on('error', reject).end(body);
  });
  return { status: response.statusCode ?? 0, body: await readBody(response, maxBytes) };
}

async function readBody(body: AsyncIterable<Uint8Array> | null, maxBytes: number): Promise<string> {
  if (body === null) return '';
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    // Leaving the loop ends the request.
    if (bytes > maxBytes) throw new Error(`the HTTP response is larger than ${maxBytes} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString('utf8');
}
