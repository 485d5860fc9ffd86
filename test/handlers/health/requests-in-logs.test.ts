// An application's own logger can read the request in an error, but does not print it.
import { format, inspect } from 'node:util';
import { defineHandler, topic, type LogFields } from 'pulsework';
import { expect, it, onTestFinished } from 'vitest';
import { subcodeOf, withSubcode } from '../../../src/core/base/error-subcodes.js';
import { copyWithRedaction } from '../../../src/core/outcome/redacted-error.js';
import { safeLogger } from '../../../src/reporting/safe-logger.js';
import { World } from '../../support/fixtures/runtime-world.js';

const SECRET = 'hunter2';
const request = { headers: { authorization: SECRET }, data: SECRET };
const errorWith = (fields: object): Error => Object.assign(new Error('bad gateway'), fields);

class HttpError extends Error {
  readonly #request = request;
  readonly status = 502;
  readonly body = { card: SECRET };

  get config(): object {
    return this.#request;
  }

  toJSON(): object {
    return { status: this.status, config: this.#request };
  }
}

function logged(fields: LogFields): LogFields {
  const { logger, log } = new World();
  safeLogger(logger).error('failed', fields);
  return log[0]!.fields;
}

function print(value: unknown): string {
  return inspect(value, { depth: null }) + format('%o', value) + JSON.stringify(value);
}

it.each(
  Object.entries<unknown>({
    'a field': errorWith({ request }),
    'the result of toJSON': new HttpError(),
    'a symbol': errorWith({ [Symbol('request')]: request }),
    'a getter': Object.defineProperty(new Error(), 'request', { enumerable: true, get: () => request }),
    'a custom inspection': errorWith({ request, [inspect.custom]: () => request }),
    'a Map': errorWith({ calls: new Map([['bank', request]]) }),
    'a Set of errors': errorWith({ failures: new Set([new HttpError()]) }),
    'a field after a long list': errorWith({ rows: Array.from({ length: 11_000 }, () => ({})), call: { request } }),
    'raw headers': errorWith({ req: { _header: `Authorization: ${SECRET}` } }),
    'headers as text': errorWith({ requestHeaders: `Authorization: ${SECRET}` }),
    'a distant cause': Array.from({ length: 15 }).reduce((cause) => new Error('no', { cause }), new HttpError()),
    "a wrapper's options": errorWith({ options: { cause: new HttpError() } }),
    "a wrapper's toJSON": errorWith({ toJSON: () => ({ inner: [new HttpError()] }) }),
    'an AggregateError': new AggregateError([new Error('other'), new HttpError(), { request }]),
    'a plain object': { status: 502, request },
    'a plain object with the body as text': request,
    'the options of http.request': new Error('no', { cause: { headers: {}, auth: `user:${SECRET}` } }),
    'headers as text under another name': errorWith({ sentHeaders: `Authorization: ${SECRET}` }),
    'headers as a list': errorWith({ rawHeaders: ['Authorization', SECRET] }),
    'headers under another name': errorWith({ authHeaders: request.headers }),
    'a token in authHeaders': errorWith({ authHeaders: `Bearer ${SECRET}` }),
    'pairs in authHeaders': errorWith({ authHeaders: [['Authorization', SECRET]] }),
    'a token in sentHeaders': errorWith({ sentHeaders: SECRET }),
    'a bearer token under another name': errorWith({ proxyHeaders: `Bearer ${SECRET}` }),
    'a set of header lines': errorWith({ proxyHeaders: new Set([`Cookie: id=${SECRET}`]) }),
    'pairs under another name': errorWith({ proxyHeaders: [['Authorization', `Basic ${SECRET}dXNlcjo=`]] }),
    'an API key in a pair': errorWith({ proxyHeaders: [['x-api-key', SECRET]] }),
    'a pair with several values': errorWith({ responseHeaders: [['set-cookie', [SECRET]]] }),
    'names and values': errorWith({ extraHeaders: [{ name: 'Authorization', value: SECRET }] }),
    'keys and values': errorWith({ extraHeaders: [{ key: 'Authorization', value: SECRET }] }),
    'a Request of fetch': new Request('http://127.0.0.1/', request),
  }),
)('the log omits a request that a handler throws in %s', async (_, thrown) => {
  const world = new World();
  onTestFinished(() => world.end());
  const handle = (): never => {
    throw thrown;
  };
  const redelivery = { maxDeliveries: 1 };
  await world.start({
    handlers: [defineHandler({ name: 'h', source: topic('t'), subscription: 's', redelivery, handle })],
  });
  await world.publish('t', 1);
  await world.clock.advanceBy(100);

  expect(world.log.find(({ message }) => message.includes('dead-lettered'))?.fields['error']).toBeInstanceOf(Error);
  expect(print(world.log)).not.toContain(SECRET);
});

it.each<LogFields>([
  { err: new HttpError() },
  { results: [{ reason: new HttpError() }] },
  { byBank: new Map([['north', new HttpError()]]) },
  { error: { status: 502, request } },
])('any log field keeps the status and omits the request (%#)', (fields) => {
  expect(print(logged(fields))).toContain('status: 502');
  expect(print(logged(fields))).not.toContain(SECRET);
});

it('a logger can read everything from the copy of an error', () => {
  const error = Object.freeze(new HttpError('no', { cause: new Error('refused') }));
  const copy = logged({ error })['error'] as HttpError;

  expect(copy).toBeInstanceOf(HttpError);
  for (const name of ['stack', 'cause', 'body', 'config'] as const) expect(copy[name]).toBe(error[name]);
  expect(copy.toJSON()).toEqual({ status: 502 });
});

it('each copy of an error keeps the subcode of the error or of its cause', () => {
  const error = withSubcode(new HttpError(), 'TOPIC_SIZE_LIMIT');

  for (const thrown of [error, new Error('no', { cause: error })]) {
    expect(subcodeOf(logged({ error: thrown })['error'])).toBe('TOPIC_SIZE_LIMIT');
    expect(subcodeOf(copyWithRedaction(thrown, [/no/]))).toBe('TOPIC_SIZE_LIMIT');
  }
});

it('an error that is logged again has the same copy, with its current message', () => {
  const error = new HttpError('first');
  error.cause = error;
  const copy = logged({ error })['error'];
  error.message = 'second';

  expect(logged({ error })['error']).toBe(copy);
  expect(copy).toHaveProperty('message', 'second');
});

it('other errors, and headers that the application logs on purpose, reach the logger unchanged', () => {
  const fields = { error: errorWith({ details: { header: ['id'] } }), request };

  expect(logged(fields)).toBe(fields);
  expect(logged({ ...fields, other: new HttpError() })['request']).toBe(request);
});

it('an error keeps its own fields when only its cause holds a request', () => {
  const error = errorWith({ order: { id: 'A-1' }, cause: new HttpError() });

  expect(JSON.stringify(logged({ error }))).toBe('{"error":{"order":{"id":"A-1"},"cause":{"status":502}}}');
});

it.each([
  { missingHeaders: ['sku'] },
  { options: { skipHeaders: true } },
  { missingHeaders: 'sku, qty' },
  { missingHeaders: new Set(['sku']) },
  { missingHeaders: ['authorization', 'dc:title', 'Basic Compensation', 'Bearer Name', 'Primary key: id'] },
  { expectedHeaders: 3 },
  { options: { mapHeaders: String, customHeaders: null } },
])('an error about the columns of a file reaches the logger unchanged: %j', (details) => {
  const fields = { error: errorWith(details) };

  expect(logged(fields)).toBe(fields);
});

it('the copy of an error keeps a number or flag whose name ends in "headers"', () => {
  const error = errorWith({ request, maxHeaders: 4, skipHeaders: false });

  expect(JSON.stringify(logged({ error }))).toBe('{"error":{"maxHeaders":4,"skipHeaders":false}}');
});

it('hides the request of an error that is the only object among the fields, also under a symbol', () => {
  const key = Symbol('error');

  expect(print(logged({ attempt: 1, topic: 'orders', last: new HttpError() }))).not.toContain(SECRET);
  expect(print(logged({ attempt: 1, [key]: errorWith({ request }) }))).not.toContain(SECRET);
});

it('a line whose fields have a getter that throws still reaches the logger', () => {
  const fields = {
    attempt: 1,
    get broken(): never {
      throw new Error('not loaded');
    },
  };

  expect(logged(fields)).toBe(fields);
});
