// The connection that listens for notifications, and the wake-ups that it carries.
import { describe, expect, it } from 'vitest';
import {
  MAX_PAYLOAD_BYTES,
  NotificationListener,
} from '../../../../../src/stores/postgres/workflows/notification-listener.js';
import { UnconfirmedWakeUps } from '../../../../../src/stores/postgres/workflows/unconfirmed-wake-ups.js';
import { WorkerWakeUps } from '../../../../../src/stores/postgres/workflows/worker-wake-ups.js';
import { WorkflowNotifications } from '../../../../../src/stores/postgres/workflows/workflow-notifications.js';
import { READ_LIMITS, ScriptedServer, silence } from '../scripted-server.js';

const FIND_WORKERS = 'AS worker';
const WAKE = 'pg_notify';
const CHECK_WAKE_UPS = 'wake_ms';

const order = (id: string) => ({ name: 'order', id });

/** The pool keeps one connection, so a second one is the listener's. */
async function serverWithListener() {
  const server = new ScriptedServer();
  const { database, clock } = server;
  await database.enableExtraConnections();
  const loseRoom = async (): Promise<void> => {
    server.answer(READ_LIMITS, [{ scope: 'server', allowed: 10, needed: 11 }]);
    await database.enableExtraConnections();
  };
  return { server, database, clock, listener: new NotificationListener(database), loseRoom };
}

describe('the notification listener', () => {
  function subscription(channel: string) {
    const payloads: unknown[] = [];
    return { channel, lockSql: '', unlockSql: '', payloads, onPayload: (payload: unknown) => payloads.push(payload) };
  }

  async function listeningToTwo() {
    const setUp = await serverWithListener();
    const first = subscription('first');
    const second = subscription('second');
    setUp.listener.add(first);
    setUp.listener.add(second);
    await setUp.clock.advanceBy(0);
    return { ...setUp, first, second };
  }

  it('serves two channels on one connection, and keeps their payloads apart', async () => {
    const { server, first, second } = await listeningToTwo();
    server.notify('second', 7);

    expect([first.payloads, second.payloads, server.connectCount]).toEqual([[], [7], 2]);
  });

  it('keeps its connection until the last subscription is removed', async () => {
    const { server, clock, listener, first, second } = await listeningToTwo();
    listener.remove(first);
    await clock.advanceBy(0);
    expect([listener.isListening(first), listener.isListening(second)]).toEqual([false, true]);

    listener.remove(second);
    expect([listener.isListening(second), server.openClients.size, clock.pendingTimers]).toEqual([false, 1, []]);
  });

  it('sends nothing for a repeated subscription or an unknown one', async () => {
    const { server, clock, listener, first } = await listeningToTwo();
    server.statements.length = 0;
    listener.add(first);
    listener.remove(subscription('third'));
    await clock.advanceBy(0);

    expect(server.statements).toEqual([]);
  });

  it('does not connect for a subscription that is removed at once', async () => {
    const { server, clock, listener } = await serverWithListener();
    const brief = subscription('brief');
    listener.add(brief);
    listener.remove(brief);
    await clock.advanceBy(0);

    expect(server.connectCount).toBe(1);
  });

  it('closes its connection when the server has no room for it', async () => {
    const { server, clock, loseRoom } = await listeningToTwo();
    await loseRoom();
    await clock.advanceBy(15_000);

    expect([server.openClients.size, server.connectCount]).toEqual([1, 2]);
  });
});

describe('the subscription for waiting callers', () => {
  async function subscribed() {
    const setUp = await serverWithListener();
    const changes = new WorkflowNotifications(setUp.database, 'app', setUp.listener, () => false);
    changes.open();
    changes.keepListening();
    await setUp.clock.advanceBy(0);
    return { ...setUp, changes };
  }

  it('ends after more than 30 seconds without a caller', async () => {
    const { clock, changes } = await subscribed();
    await clock.advanceBy(30_000);
    expect(changes.isListening).toBe(true);

    await clock.advanceBy(5_000);
    expect(changes.isListening).toBe(false);
  });

  it('ends with the next caller once the server has no room', async () => {
    const { changes, loseRoom } = await subscribed();
    await loseRoom();
    changes.keepListening();

    expect(changes.isListening).toBe(false);
  });

  it('does not reconnect without a caller while the server fails', async () => {
    const { server, clock } = await subscribed();
    server.answer('heartbeat', new Error('lost'));
    await clock.advanceBy(15_000);

    expect(clock.pendingTimers).toEqual([]);
  });

  it('does not start again after the store has closed', async () => {
    const { clock, changes } = await subscribed();
    changes.close();
    changes.keepListening();
    await clock.advanceBy(0);

    expect(changes.isListening).toBe(false);
  });
});

describe('a wake-up', () => {
  async function withWorkers(...workers: number[]) {
    const setUp = await serverWithListener();
    const { server, database, listener, clock } = setUp;
    const callsIn = ([json]: unknown[]) => JSON.parse(String(json)) as { worker: number; payload: string }[];
    server.answer(FIND_WORKERS, () => workers.map((worker) => ({ worker })));
    server.answer(WAKE, callsIn);
    const wakeUps = new WorkerWakeUps(database, 'app', listener, () => Promise.resolve());
    wakeUps.open();
    const routeOf = async (id: string): Promise<string> => {
      let route = 'notification';
      await wakeUps.send(order(id), 0, async () => void (route = 'broker'));
      return route;
    };
    // The first wake-up of a type only starts the search for workers.
    await routeOf('first');
    await clock.advanceBy(0);
    return { ...setUp, wakeUps, routeOf, calls: () => server.received(WAKE).flatMap(({ values }) => callsIn(values)) };
  }

  it('goes through the broker if no worker listens', async () => {
    const { routeOf, calls } = await withWorkers();

    expect([await routeOf('a'), calls()]).toEqual(['broker', []]);
  });

  it('goes through the broker if its id does not fit in a notification', async () => {
    const { routeOf } = await withWorkers(1);
    const longest = 'x'.repeat(MAX_PAYLOAD_BYTES - '["order",""]'.length);

    expect([await routeOf(longest), await routeOf(`${longest}x`)]).toEqual(['notification', 'broker']);
  });

  it('goes through the broker after the store has closed', async () => {
    const { wakeUps, routeOf } = await withWorkers(1);
    wakeUps.close();

    expect(await routeOf('a')).toBe('broker');
  });

  it('goes through the broker after a second while NOTIFY is blocked, without another statement', async () => {
    const { server, clock, routeOf } = await withWorkers(1);
    server.answer(WAKE, silence);
    for (const id of ['a', 'b']) expect((await Promise.all([routeOf(id), clock.advanceBy(1_000)]))[0]).toBe('broker');

    expect(server.received(WAKE)).toHaveLength(1);
  });

  it('goes to the same worker for one workflow, and to both workers for many', async () => {
    const { routeOf, calls } = await withWorkers(1, 2);
    for (const id of 'abcdefghabcdefgh') await routeOf(id);
    const workers = calls().map(({ worker }) => worker);

    expect(workers.slice(0, 8)).toEqual(workers.slice(8));
    expect(new Set(workers)).toEqual(new Set([1, 2]));
  });

  it('looks for workers again after two seconds', async () => {
    const { server, clock, routeOf } = await withWorkers(1);
    const searchesAfter = async (ms: number): Promise<number> => {
      await clock.advanceBy(ms);
      await routeOf('a');
      await clock.advanceBy(0);
      return server.received(FIND_WORKERS).length;
    };

    expect([await searchesAfter(1_999), await searchesAfter(1)]).toEqual([1, 2]);
  });

  it('is received only with a known workflow type and a string id', async () => {
    const { server, clock, wakeUps } = await withWorkers();
    const received: unknown[] = [];
    wakeUps.receive(['order'], (key) => received.push(key));
    await clock.advanceBy(0);
    const channel = /LISTEN (\w+)/.exec(server.received('LISTEN')[0]!.text)?.[1];
    server.notify(channel, ['refund', 'a']);
    server.notify(channel, ['order', 7]);
    server.notify(channel, ['order', 'b']);

    expect(received).toEqual([order('b')]);
  });

  it('needs no connection in a process without workflow types', async () => {
    const { server, clock, wakeUps } = await withWorkers();
    wakeUps.receive([], () => undefined);
    await clock.advanceBy(0);

    expect(server.connectCount).toBe(1);
  });
});

describe('an unconfirmed wake-up', () => {
  function withWakeTime(wakeMs: number) {
    const server = new ScriptedServer();
    server.answer(CHECK_WAKE_UPS, ([keys]) => (keys as string[]).map((key) => ({ key, wake_ms: wakeMs })));
    const unconfirmed = new UnconfirmedWakeUps(server.database, 'app');
    const repeated: string[] = [];
    const add = (id: string): void => unconfirmed.add(order(id), 0, async () => void repeated.push(id));
    return { server, clock: server.clock, unconfirmed, repeated, add };
  }

  it.each([
    [500, ['a']],
    [501, []],
  ])('is repeated only if no lease has moved the wake time, which is now %i ms later', async (wakeMs, expected) => {
    const { clock, repeated, add } = withWakeTime(wakeMs);
    add('a');
    await clock.advanceBy(1_000);

    expect([repeated, clock.pendingTimers]).toEqual([expected, []]);
  });

  it('is left to the next check until it is half a second old', async () => {
    const { clock, repeated, add } = withWakeTime(0);
    for (const [id, ms] of Object.entries({ a: 500, b: 1, c: 499 })) {
      add(id);
      await clock.advanceBy(ms);
    }
    expect(repeated).toEqual(['a', 'b']);

    await clock.advanceBy(1_000);
    expect(repeated).toEqual(['a', 'b', 'c']);
  });

  it('is not repeated if the store closes during the check', async () => {
    const { server, clock, unconfirmed, repeated, add } = withWakeTime(0);
    server.answer(CHECK_WAKE_UPS, silence);
    add('a');
    await clock.advanceBy(1_000);
    unconfirmed.close();
    await clock.advanceBy(20_000);

    expect(repeated).toEqual([]);
  });

  it('has no room once 20,000 wait for a check', () => {
    const { unconfirmed, add } = withWakeTime(0);
    for (let count = 1; count < 20_000; count++) add('a');
    expect(unconfirmed.hasRoom).toBe(true);

    add('a');
    expect(unconfirmed.hasRoom).toBe(false);
  });
});
