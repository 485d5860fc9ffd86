// The errors that a history stores.
import { expect, it } from 'vitest';
import {
  describeTakenChildId,
  fromJournalError,
  isChildIdTaken,
  toJournalError,
} from '../../../../src/workflow/define/recorded-error.js';

it("an error reports a taken child id only if it has the engine's code as well as its text", () => {
  const error = { name: 'Error', message: describeTakenChildId({ name: 'part', id: 'p' }) };

  expect(isChildIdTaken({ ...error, code: 'WORKFLOW_FAILED' })).toBe(true);
  expect(isChildIdTaken({ ...error, code: 'ILLEGAL_STATE' })).toBe(false);
});

const SECRET = 'hunter2';
const headers = { Authorization: `Bearer ${SECRET}`, 'x-shop': SECRET };
const errorWith = (fields: object): Error => Object.assign(new Error('bad gateway'), fields);
const storedFieldsOf = (fields: object): object =>
  Object.fromEntries(Object.entries(fromJournalError(toJournalError(errorWith(fields)))));

it.each(
  Object.entries<object>({
    'the error': { headers },
    'a request': { request: { headers } },
    'the request of a response': { response: { config: { headers } } },
    'a list of requests': { calls: [{ requestHeaders: headers }] },
    'a Map of requests': { calls: new Map([['bank', { headers }]]) },
    'a Set of requests': { calls: new Set([{ headers }]) },
    'a Map': { request: new Map([['headers', new Map(Object.entries(headers))]]) },
    'raw text': { req: { _header: `Authorization: ${SECRET}` } },
    'raw bytes': { req: { rawHeaders: Buffer.from(SECRET) } },
    pairs: { proxyHeaders: Object.entries(headers) },
    'the option auth': { options: { headers: {}, auth: `user:${SECRET}` } },
    'the option auth of the error': { headers: {}, auth: `user:${SECRET}` },
    "a response's cookie": { response: { headers: { 'Set-Cookie': [SECRET] } } },
    "a response's token": { response: { headers: { 'X-Auth-Token': SECRET, 'x-amz-security-token': SECRET } } },
    "a response's tokens": { response: { headers: { 'x-access-tokens': SECRET, 'x-async-token': SECRET } } },
    'a name that only ends like a page token': { response: { headers: { 'x-statuspage-token': SECRET } } },
    'a pass for a rate limit': { headers: { 'x-ratelimit-bypass': SECRET, 'x-ratelimit-reset-token': SECRET } },
    'a list of lines': { headers: [`X-Shop: ${SECRET}`] },
    'a list of pairs': { headers: Object.entries(headers) },
    'a list of names and values': { headers: ['accept', 'text/csv', 'authorization', SECRET] },
    'a list with a custom header': { headers: ['x-shop', SECRET] },
    'a list with a standard header': { headers: ['Content-Type', 'text/csv', 'signature', SECRET] },
    "a request's list": { request: { headers: ['shop', SECRET] } },
    "a request's body": { request: { headers: {}, body: `client_secret=${SECRET}` } },
    "a request's query": { config: { headers: {}, query: { api_key: SECRET } } },
    'a flat list': { upstreamHeaders: ['Authorization', SECRET] },
    'a list with a Basic credential': { upstreamHeaders: ['signature', `Basic ${SECRET}`] },
    'a cause': { cause: errorWith({ request: { headers } }) },
    'a cause that is no error': { cause: { headers } },
  }),
)('a history omits the credentials in %s', (_, fields) => {
  const stored = JSON.stringify(toJournalError(errorWith(fields)));

  expect(stored).not.toContain(SECRET);
  expect(stored).not.toContain(btoa(SECRET));
});

it.each([
  { status: 429, response: { status: 429, data: { code: 'slow' }, headers: { 'retry-after': '3', location: '/a' } } },
  { responseHeaders: { etag: '7' } },
  { response: { headers: { nextContinuationToken: 'p2', prevPageToken: 'p0', next_page_token: 'p2' } } },
  { headers: { 'x-ratelimit-reset': '9', 'RateLimit-Remaining': '0', 'anthropic-ratelimit-tokens-reset': '6s' } },
  { response: { headers: { 'x-ratelimit-reset-tokens': '6s', 'x-next-page-token': 'p2', 'idempotency-key': 'A-1' } } },
  { headers: ['id', 'first name'] },
  { headers: ['key', 'name', 'price'] },
  { missingHeaders: new Set(['sku']), expectedHeaders: 3 },
  { auth: { reason: 'expired' }, at: new Date(5), id: Buffer.from('A-1'), amount: 5n, items: [undefined] },
])('workflow code can read the other fields of a recorded error (%#)', (fields) => {
  expect(storedFieldsOf(fields)).toEqual(fields);
});

it("a history omits a request, and keeps the delay among an error's own headers", () => {
  const fields = { request: { url: '/charge', headers }, headers: { ...headers, 'Retry-After': '3' } };

  expect(storedFieldsOf(fields)).toEqual({ headers: { 'Retry-After': '3' } });
});
