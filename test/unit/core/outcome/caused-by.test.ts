// `causedBy` and `ConnectionFailure`, with the errors of real clients.
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { once } from 'node:events';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import axios from 'axios';
import { drizzle } from 'drizzle-orm/node-postgres';
import pg from 'pg';
import { ConfigurationError, ConnectionFailure, causedBy } from 'pulsework';
import { describe, expect, it } from 'vitest';
import { HttpService, errorOf, refusedFetch, stoppedService } from '../../../support/servers/http-service.js';

class Declined extends Error {}

const wrapped = (cause: unknown) => new Error('wrapped', { cause });
const poolAt = (port: number, options: pg.PoolConfig = {}) =>
  new pg.Pool({ host: '127.0.0.1', port, user: 'nobody', ...options });

describe('causedBy', () => {
  it('matches a code of the error, of a cause and of a member of an AggregateError', async () => {
    const refused = await refusedFetch();
    const Refused = causedBy('ENOTFOUND', 'ECONNREFUSED');

    expect(refused.cause).toBeInstanceOf(Refused);
    expect(refused).toBeInstanceOf(Refused);
    expect(wrapped(new AggregateError([new Declined(), refused]))).toBeInstanceOf(Refused);
    expect(refused).not.toBeInstanceOf(causedBy('ENOTFOUND'));
  });

  it('matches a class and its subclasses at any depth', () => {
    class Stolen extends Declined {}

    expect(new Declined()).toBeInstanceOf(causedBy(Declined));
    expect(wrapped(wrapped(new Stolen()))).toBeInstanceOf(causedBy(Declined));
    expect(wrapped(new Declined())).not.toBeInstanceOf(causedBy(Stolen));
  });

  it('matches a numeric code by its digits', () => {
    const duplicateKey = Object.assign(new Error('duplicate key'), { code: 11_000 });

    expect(wrapped(duplicateKey)).toBeInstanceOf(causedBy('11000'));
    expect(duplicateKey).not.toBeInstanceOf(causedBy('11001'));
    expect(new Declined()).not.toBeInstanceOf(causedBy('undefined'));
  });

  it('leaves the type of an error that it does not match', () => {
    const Duplicate = causedBy('23505');
    const describeError = (error: Error): string => (error instanceof Duplicate ? 'duplicate' : error.message);

    expect(describeError(new Declined('declined'))).toBe('declined');
  });

  it('accepts ConnectionFailure and its own results', async () => {
    expect(await refusedFetch()).toBeInstanceOf(causedBy('E1', ConnectionFailure));
    expect(wrapped(new Declined())).toBeInstanceOf(causedBy(causedBy(Declined)));
  });

  it('is named after its arguments', () => {
    expect(causedBy('ECONNREFUSED', Declined).name).toBe('causedBy(ECONNREFUSED, Declined)');
  });

  it('tolerates cycles, endless causes, throwing getters and values that are not errors', () => {
    const cyclic = new Error('cyclic');
    cyclic.cause = cyclic;
    const endless = (): Error => Object.defineProperty(new Error('endless'), 'cause', { get: endless });
    const get = (): never => {
      throw new Error('getter');
    };
    const throwing = Object.defineProperties(new Error('throwing'), { code: { get }, cause: { get }, errors: { get } });
    const Listed = causedBy('E1', ConnectionFailure);

    const matched = [cyclic, endless(), throwing, undefined, null, 'E1'].filter((value) => value instanceof Listed);

    expect(matched).toEqual([]);
  });

  it.each<{ given: unknown[]; problem: string }>([
    { given: [], problem: 'at least one error code or class' },
    { given: [''], problem: 'got ""' },
    { given: [503], problem: 'got 503' },
    { given: [undefined], problem: 'got undefined' },
    { given: [['ECONNREFUSED']], problem: 'must be an error class or a string' },
    { given: [Date], problem: 'must be an error class or a string' },
  ])('rejects the arguments $given', ({ given, problem }) => {
    const call = (): unknown => Reflect.apply(causedBy, undefined, given);

    expect(call).toThrow(ConfigurationError);
    expect(call).toThrow(problem);
  });
});

describe('ConnectionFailure', () => {
  const httpClients = [
    { client: 'fetch', call: (url: string): Promise<unknown> => fetch(url).then((response) => response.text()) },
    { client: 'axios', call: (url: string): Promise<unknown> => axios.get(url, { proxy: false }) },
  ];

  it.each(httpClients)('matches a refused, a reset and a closed connection of $client', async ({ call }) => {
    await using service = await HttpService.start();

    expect(await errorOf(call((await stoppedService()).url))).toBeInstanceOf(ConnectionFailure);
    for (const behaviour of ['reset', 'close', 'cut'] as const) {
      service.behaviour = behaviour;
      expect(await errorOf(call(service.url))).toBeInstanceOf(ConnectionFailure);
    }
  });

  it('matches a refused connection of pg and of Drizzle', async () => {
    const pool = poolAt((await stoppedService()).port);

    expect(await errorOf(pool.query('SELECT 1'))).toBeInstanceOf(ConnectionFailure);
    expect(await errorOf(drizzle(pool).execute('SELECT 1'))).toBeInstanceOf(ConnectionFailure);
  });

  it('matches the errors of pg that have no code', async () => {
    await using server = createServer((socket) => socket.resume()).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as { port: number };
    const silent = await errorOf(poolAt(port, { connectionTimeoutMillis: 20 }).query('SELECT 1'));
    server.on('connection', (socket) => socket.end());
    const closed = await errorOf(poolAt(port).query('SELECT 1'));

    for (const error of [silent, closed]) {
      expect(error).not.toHaveProperty('code');
      expect(error).toBeInstanceOf(ConnectionFailure);
    }
  });

  it('matches a missing Unix socket, but not a missing file', async (context) => {
    context.skip(process.platform === 'win32', 'pg has no Unix sockets on Windows');
    const missing = join(tmpdir(), 'pulsework-missing-folder');

    expect(await errorOf(poolAt(5432, { host: missing }).query('SELECT 1'))).toBeInstanceOf(ConnectionFailure);
    expect(await errorOf(readFile(missing))).not.toBeInstanceOf(ConnectionFailure);
  });

  it('does not match an HTTP status, an invalid URL or an aborted request', async () => {
    await using service = await HttpService.start();
    service.behaviour = 503;

    expect(await errorOf(axios.get(service.url, { proxy: false }))).not.toBeInstanceOf(ConnectionFailure);
    expect(await errorOf(fetch('no URL'))).not.toBeInstanceOf(ConnectionFailure);
    expect(await errorOf(fetch(service.url, { signal: AbortSignal.abort() }))).not.toBeInstanceOf(ConnectionFailure);
  });

  it('matches its own instances, while a subclass matches only its instances', async () => {
    class BankDown extends ConnectionFailure {}

    expect(wrapped(new ConnectionFailure('down'))).toBeInstanceOf(ConnectionFailure);
    expect(new BankDown()).toBeInstanceOf(ConnectionFailure);
    expect(await refusedFetch()).not.toBeInstanceOf(BankDown);
  });
});
