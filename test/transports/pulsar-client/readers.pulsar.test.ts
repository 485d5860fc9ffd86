// Status, tables and broadcasts on the real addon, with the built-in client as `readers`.
import { Runtime, defineHandler, poison, success, table, topic, type LogFields, type Logger } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { dashboard } from 'pulsework/dashboard';
import { Handlers } from 'pulsework/operations';
import { stringCodec } from 'pulsework/schemas';
import { describe, expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi } from '../../support/dashboard-api.js';
import { problemLog } from '../../support/problem-log.js';
import { SILENT } from '../../support/pulsar-client/message-kit.js';
import { test } from '../../support/pulsar-client/two-clients.js';

const mail = topic<string>('mail');

/** A handler that dead-letters the payload "bad", and records the others. */
function mailer() {
  const sent: string[] = [];
  const handler = defineHandler({
    name: 'mail',
    subscription: 'mail',
    source: mail,
    handle: ({ payload }) => {
      if (payload === 'bad') return poison('bad address');
      sent.push(payload);
      return success();
    },
  });
  return { handler, sent };
}

/** Keeps the fields of each line that mentions the built-in client. */
function noticeLog(): { readonly logger: Logger; readonly notices: (LogFields | undefined)[] } {
  const notices: (LogFields | undefined)[] = [];
  const info = (message: string, fields?: LogFields): void => {
    if (message.includes('built-in client')) notices.push(fields);
  };
  return { logger: { ...SILENT, info }, notices };
}

describe('status', () => {
  test('Handlers lists, pauses and resumes a handler through a transport with readers', async ({ twoClients }) => {
    const { handler, sent } = mailer();
    const config = { namespace: twoClients.namespace, status: true, handlers: [handler] };
    const worker = await twoClients.startWorker(config);
    const handlers = new Handlers({ ...config, transport: twoClients.newTransport() });
    await expect.poll(() => handlers.status()).toMatchObject([{ state: 'running' }]);

    expect((await handlers.pause('mail')).confirmed).toHaveLength(1);
    await worker.publisher(mail).publish('hello');
    await expect.poll(() => handlers.status()).toMatchObject([{ state: 'paused', waiting: 1 }]);
    expect(sent).toEqual([]);
    await handlers.resume('mail');

    await expect.poll(() => sent).toEqual(['hello']);
  });

  test("the dashboard's pages work, and show a dead letter", async ({ twoClients }) => {
    const plugin = dashboard({ port: 0 });
    const worker = await twoClients.startWorker({ status: true, handlers: [mailer().handler], plugins: [plugin] });
    await worker.publisher(mail).publish('bad', { key: 'ann' });

    await expect
      .poll(async () => (await callApi(plugin, 'dead-letters/letters')).body)
      .toMatchObject({ items: [{ key: 'ann', reason: 'bad address' }] });
    expect((await callApi(plugin, 'messages?term=ann')).body).toMatchObject({ messages: [{ key: 'ann' }] });
    for (const route of ['session', 'overview', 'workers', 'handler?handler=mail', 'retries?handler=mail']) {
      expect((await callApi(plugin, route)).status, route).toBe(200);
    }
  });
});

describe('tables and broadcasts', () => {
  test('a handler on the addon finds its message in the table, and every worker gets the broadcast', async ({
    twoClients,
    pulsar,
  }) => {
    await pulsar.admin.createPartitionedTopic(`persistent://${twoClients.namespace}/prices`, 2);
    const changes = topic<number>('prices');
    const prices = table(changes);
    const quoted = new Map<unknown, unknown>();
    const quote = defineHandler({
      name: 'quote',
      subscription: 'quote',
      source: changes,
      tables: [prices],
      handle: ({ key }) => {
        quoted.set(key, prices.get(String(key)));
        return success();
      },
    });
    const heard: string[] = [];
    const listener = (name: string) =>
      defineHandler({
        name: 'listen',
        subscription: 'listen',
        source: changes,
        type: 'broadcast',
        handle: ({ payload }) => {
          heard.push(`${name} ${payload}`);
          return success();
        },
      });
    const worker = await twoClients.startWorker({ handlers: [quote, listener('first')] });
    await twoClients.startWorker({ handlers: [listener('second')] });

    await worker.publisher(changes).publish(250, { key: 'tea' });
    await worker.publisher(changes).publish(400, { key: 'jam' });

    await expect.poll(() => Object.fromEntries(quoted) as unknown).toEqual({ tea: 250, jam: 400 });
    await expect.poll(() => heard.toSorted()).toEqual(['first 250', 'first 400', 'second 250', 'second 400']);
  });

  test("a table and a broadcast decode Avro with the writer's schema", async ({ twoClients }) => {
    const limitsWith = (...names: string[]) => {
      const fields = names.map((name) => ({ name, type: 'int', default: 0 }));
      return topic('limits', { codec: avroCodec({ type: 'record', name: 'Limit', fields }) });
    };
    const reordered = limitsWith('most', 'least');
    const limits = table(reordered);
    const heard: unknown[] = [];
    const listen = defineHandler({
      name: 'listen',
      subscription: 'listen',
      source: reordered,
      type: 'broadcast',
      tables: [limits],
      handle: ({ payload }) => {
        heard.push(payload);
        return success();
      },
    });
    const worker = await twoClients.startWorker({ handlers: [listen] });

    await worker.publisher(limitsWith('least', 'most')).publish({ least: 1, most: 100 }, { key: 'a' });

    await expect.poll(() => heard).toEqual([{ least: 1, most: 100 }]);
    expect(limits.get('a')).toEqual({ least: 1, most: 100 });
  });

  test("a broadcast is rejected at start if its codec cannot read the topic's schema", async ({ twoClients }) => {
    const writer = await twoClients.startWorker({});
    await writer.publisher(topic('names', { codec: stringCodec })).publish('Ann');
    const source = topic('names', { codec: avroCodec({ type: 'record', name: 'Name', fields: [] }) });
    const listen = defineHandler({ name: 'h', subscription: 's', source, type: 'broadcast', handle: () => success() });

    await expect(twoClients.startWorker({ handlers: [listen] })).rejects.toThrow('cannot read the string schema');
  });

  test('the addon rejects a tombstone, and a table applies one from the built-in client', async ({ twoClients }) => {
    const changes = topic<number>('prices', { tombstones: true });
    const prices = table(changes);
    const worker = await twoClients.startWorker({ tables: [prices] });
    await worker.publisher(changes).publish(250, { key: 'tea' });
    await expect.poll(() => prices.get('tea')).toBe(250);

    await expect(worker.publisher(changes).publish(null, { key: 'tea' })).rejects.toMatchObject({
      code: 'PUBLISH_REFUSED',
    });
    const { namespace } = twoClients;
    const transport = twoClients.newOperatorTransport();
    const other = closedAfterTest(await Runtime.start({ namespace, transport, handlers: [], logger: SILENT }));
    await other.publisher(changes).publish(null, { key: 'tea' });

    await expect.poll(() => prices.has('tea')).toBe(false);
  });
});

describe('the second connection', () => {
  test('is not opened without status, tables or broadcasts, even for the dashboard', async ({ twoClients, proxy }) => {
    const { handler, sent } = mailer();
    const { logger, notices } = noticeLog();
    const plugin = dashboard({ port: 0 });
    const options = { handlers: [handler], plugins: [plugin], logger };
    const worker = await twoClients.startWorker(options, { builtIn: proxy.serviceUrl });

    await worker.publisher(mail).publish('bad');
    await worker.publisher(mail).publish('hello');
    await expect.poll(() => sent).toEqual(['hello']);
    expect((await callApi(plugin, 'overview')).status).toBe(200);
    expect((await callApi(plugin, 'dead-letters/groups')).status).toBe(501);
    await worker.drain();

    expect(proxy.acceptedConnections).toBe(0);
    expect(notices).toEqual([]);
  });

  test('is named in one log line, and closes with the worker', async ({ twoClients, proxy }) => {
    const { logger, notices } = noticeLog();
    const source = topic('changes');
    const listen = defineHandler({ name: 'h', subscription: 's', source, type: 'broadcast', handle: () => success() });
    const options = { status: true, tables: [table(source)], handlers: [listen], plugins: [dashboard({ port: 0 })] };
    const worker = await twoClients.startWorker({ ...options, logger }, { builtIn: proxy.serviceUrl });
    expect(proxy.openConnections).toBeGreaterThan(0);

    await worker.drain();

    expect(notices).toEqual([{ features: ['status', 'dashboard', 'tables', 'broadcasts'] }]);
    await expect.poll(() => proxy.openConnections).toBe(0);
  });

  test('causes a warning only if its address differs', async ({ twoClients, proxy }) => {
    const same = problemLog();
    const different = problemLog();
    const handlers = [mailer().handler];

    await twoClients.startWorker({ handlers, logger: same.logger });
    await twoClients.startWorker({ handlers, logger: different.logger }, { builtIn: proxy.serviceUrl });

    expect(same.problems()).not.toContain('same cluster');
    expect(different.problems()).toContain(`"readers" connects to ${proxy.serviceUrl}`);
  });
});

describe('one connection is down', () => {
  test('without the built-in client, handlers run, and a pause applies after the reconnect', async ({
    twoClients,
    proxy,
  }) => {
    const { handler, sent } = mailer();
    const { logger, problems } = problemLog();
    const config = { namespace: twoClients.namespace, status: true, handlers: [handler] };
    const worker = await twoClients.startWorker({ ...config, logger }, { builtIn: proxy.serviceUrl });
    const handlers = new Handlers({ ...config, transport: twoClients.newOperatorTransport() });
    await expect.poll(() => handlers.status()).toMatchObject([{ state: 'running' }]);

    proxy.refuse();
    proxy.reset();
    const { confirmed, unconfirmed } = await handlers.pause('mail', { timeoutMs: 500 });
    await worker.publisher(mail).publish('hello');

    expect(confirmed).toEqual([]);
    expect(unconfirmed).not.toEqual([]);
    await expect.poll(() => sent).toEqual(['hello']);
    await expect.poll(problems).toContain('cannot read the pause state');
    expect(worker.health()).toMatchObject([{ state: 'running' }]);
    proxy.heal();
    await expect.poll(() => worker.health()).toMatchObject([{ state: 'paused' }]);
  });

  test('without the official client, the worker still reports its status and confirms a pause', async ({
    twoClients,
    proxy,
  }) => {
    const config = { namespace: twoClients.namespace, status: true, handlers: [mailer().handler] };
    await twoClients.startWorker(config, { official: proxy.serviceUrl });
    const handlers = new Handlers({ ...config, transport: twoClients.newOperatorTransport() });

    proxy.refuse();
    proxy.reset();

    await expect.poll(() => handlers.status()).toMatchObject([{ state: 'degraded' }]);
    expect((await handlers.pause('mail')).confirmed).toHaveLength(1);
    proxy.heal();
  });
});
