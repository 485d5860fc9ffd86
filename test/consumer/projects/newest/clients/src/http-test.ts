// The clients of HTTP services. Each calls a server on loopback, and sends no telemetry.
import { describe } from 'node:test';
import { ListBucketsCommand, S3Client } from '@aws-sdk/client-s3';
import { Client as Elasticsearch } from '@elastic/elasticsearch';
import axios from 'axios';
import got from 'got';
import got14 from 'got-14';
import ky from 'ky';
import { Stripe } from 'stripe';
import { LOST_SERVERS, httpPort, refusingPort, tcpPort } from './ports.js';
import { HOST, doesNotMatch, matches } from './trials.js';

const API_ERROR = JSON.stringify({ error: { type: 'api_error' } });

const urlOf = (port: number): string => `http://${HOST}:${port}`;
const fetchText = (port: number): Promise<string> => fetch(urlOf(port)).then((response) => response.text());
const searchAt = (port: number): Elasticsearch =>
  new Elasticsearch({ node: urlOf(port), maxRetries: 0, enableMetaHeader: false });

function stripeAt(port: number, httpClient: Stripe.HttpClient = Stripe.createNodeHttpClient()): Stripe {
  const address = { protocol: 'http', host: HOST, port } as const;
  return new Stripe('sk_test_loopback', { ...address, httpClient, telemetry: false, maxNetworkRetries: 0 });
}

function listBuckets(port: number): Promise<unknown> {
  const credentials = { accessKeyId: 'loopback', secretAccessKey: 'loopback' };
  const options = { endpoint: urlOf(port), region: 'loopback', credentials, maxAttempts: 1 };
  return new S3Client({ ...options, defaultsMode: 'legacy' }).send(new ListBucketsCommand());
}

const CALLS: Readonly<Record<string, (port: number) => Promise<unknown>>> = {
  axios: (port) => axios.get(urlOf(port), { proxy: false }),
  got: (port) => got(urlOf(port), { retry: { limit: 0 } }),
  ky: (port) => ky(urlOf(port), { retry: 0 }),
  S3: listBuckets,
  Elasticsearch: (port) => searchAt(port).info(),
  Stripe: (port) => stripeAt(port).customers.list(),
  'Stripe with fetch': (port) => stripeAt(port, Stripe.createFetchHttpClient()).customers.list(),
};

for (const [client, call] of Object.entries(CALLS)) {
  describe(client, () => {
    const body = client === 'S3' ? '' : API_ERROR;
    for (const [fault, open] of LOST_SERVERS) matches(fault, async () => call(await open()));
    matches('the status 503', async () => call(await httpPort(503, body)));
    for (const status of [400, 429, 502, 504]) {
      const expected = new RegExp(`\\b${status}\\b`);
      doesNotMatch(`the status ${status}`, expected, async () => call(await httpPort(status, body)));
    }
  });
}

describe('fetch', () => {
  const CUT_CHUNKS = 'HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nA\r\n';

  for (const [fault, open] of LOST_SERVERS) matches(fault, async () => fetchText(await open()));
  matches('a response that is shorter than its length', async () => fetchText(await httpPort('cut last')));
  matches('a response without its last chunk', async () =>
    fetchText(await tcpPort((socket) => socket.once('data', () => socket.end(CUT_CHUNKS)))),
  );
  doesNotMatch('a request with a wrong length', /REQ_CONTENT_LENGTH_MISMATCH/, async () =>
    fetch(urlOf(await httpPort('answer')), { method: 'PUT', body: 'A', headers: { 'content-length': '5' } }),
  );
  doesNotMatch('a malformed response', /HTTPParserError/, async () =>
    fetchText(await tcpPort((socket) => socket.once('data', () => socket.write('not HTTP\r\n\r\n')))),
  );
});

// Only this version reports a refusal with a code of its own, when it retries.
describe('got 14', () => {
  matches('a refused connection', async () => got14(urlOf(await refusingPort())));
  doesNotMatch('an invalid header', /ERR_INVALID_CHAR/, async () =>
    got14(urlOf(await httpPort('answer')), { headers: { 'order-id': 'a\nb' } }),
  );
});

describe('one request to Elasticsearch', () => {
  doesNotMatch('an invalid header', /ConnectionError/, async () =>
    searchAt(await httpPort('answer')).info({}, { opaqueId: 'a\nb' }),
  );
  doesNotMatch('a timeout', /TimeoutError/, async () =>
    searchAt(await httpPort('hang')).info({}, { requestTimeout: 100 }),
  );
});

for (const [name, httpClient] of Object.entries({
  Node: Stripe.createNodeHttpClient(),
  fetch: Stripe.createFetchHttpClient(),
})) {
  describe(`one request to Stripe with its ${name} client`, () => {
    const DECLINED = JSON.stringify({ error: { type: 'card_error', code: 'card_declined' } });

    doesNotMatch('a declined card', /StripeCardError/, async () =>
      stripeAt(await httpPort(402, DECLINED), httpClient).customers.create({}),
    );
    doesNotMatch('an invalid header', /StripeConnectionError/, async () =>
      stripeAt(await httpPort('answer'), httpClient).customers.create({}, { idempotencyKey: 'order-Łódź' }),
    );
    doesNotMatch('a timeout', /StripeConnectionError/, async () =>
      stripeAt(await httpPort('hang'), httpClient).customers.list({}, { timeout: 100 }),
    );
  });
}
