// The warnings about late writes and a handler's own COMMIT, on the stores that need no server.
import Database from 'libsql';
import { days, defineHandler, effects, poison, success, topic, type Outcome } from 'pulsework';
import { sqliteEffects } from 'pulsework/sqlite';
import { memoryOutbox, testFleet, testRuntime, testWorkflow, type MemoryOutboxTransaction } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { deferred } from '../../../src/core/base/waits.js';
import { problemLog } from '../../support/problem-log.js';
import { captureWarnings } from '../../support/process-warnings.js';
import { define } from '../../support/workflow/fleet-tools.js';

const orders = topic<string>('orders');
const HANDLER = { name: 'save', source: orders, subscription: 'shop' };
const LATE_WARNING = 'a statement arrived after its transaction had ended';

describe('a late write to the memory store', () => {
  function leakingHandler(end: () => Outcome | Promise<Outcome>) {
    const outbox = memoryOutbox();
    const inbox = effects(orders, { store: outbox.effects(), ttlMs: days(1) });
    const leaked: MemoryOutboxTransaction[] = [];
    const handler = defineHandler({
      ...HANDLER,
      timeoutMs: 1_000,
      effects: inbox,
      handle(delivery) {
        leaked.push(inbox.transaction(delivery));
        return end();
      },
    });
    return { outbox, handler, leaked };
  }

  it.each([success(), poison('no such customer')])('is dropped with one visible warning after $kind', async (end) => {
    const warnings = captureWarnings(LATE_WARNING);
    const { handler, leaked } = leakingHandler(() => end);
    await using fleet = await testFleet({ handlers: [handler] }, { workers: 1 });
    await fleet.publish(orders, 'A');
    await fleet.publish(orders, 'B');
    await fleet.advanceBy(100);
    expect(warnings).toEqual([]);

    const written: string[] = [];
    for (const tx of leaked) tx.onCommit(() => written.push('late'));

    expect(leaked).toHaveLength(2);
    expect(written).toEqual([]);
    expect(warnings).toEqual([expect.stringContaining('"handler":"save"')]);
  });

  it('still throws from outbox.add, and warns too', async () => {
    const warnings = captureWarnings(LATE_WARNING);
    const { outbox, handler, leaked } = leakingHandler(success);
    await using kit = await testRuntime({ handlers: [handler] });
    await kit.publish(orders, 'A');
    await kit.clock.advanceBy(100);

    expect(() => outbox.add(leaked[0]!, orders.message('B'))).toThrow('the transaction has ended');
    expect(warnings).toHaveLength(1);
  });

  it('does not count as late after a timeout', async () => {
    const warnings = captureWarnings(LATE_WARNING);
    const { handler, leaked } = leakingHandler(() => new Promise(() => undefined));
    await using fleet = await testFleet({ handlers: [handler] }, { workers: 1 });
    await fleet.publish(orders, 'A');
    await fleet.advanceBy(1_500);

    leaked[0]!.onCommit(() => undefined);

    expect(warnings).toEqual([]);
  });

  it('does not count as late if an outage has ended the transaction of a running handler', async () => {
    const warnings = captureWarnings(LATE_WARNING);
    const outcome = deferred<Outcome>();
    const { handler, leaked } = leakingHandler(() => outcome.promise);
    await using fleet = await testFleet({ handlers: [handler] }, { workers: 1 });
    await fleet.publish(orders, 'A');
    await fleet.advanceBy(100);

    fleet.isolateDatabase();
    leaked[0]!.onCommit(() => undefined);
    outcome.resolve(success());

    expect(warnings).toEqual([]);
  });

  it('does not count as late if a running handler has rolled back its own transaction', async () => {
    const warnings = captureWarnings(LATE_WARNING);
    const outcome = deferred<Outcome>();
    const { handler, leaked } = leakingHandler(() => outcome.promise);
    await using fleet = await testFleet({ handlers: [handler] }, { workers: 1 });
    await fleet.publish(orders, 'A');
    await fleet.advanceBy(100);

    leaked[0]!.rollback();
    leaked[0]!.onCommit(() => undefined);
    expect(warnings).toEqual([]);

    outcome.resolve(poison('no such customer'));
    await fleet.advanceBy(100);
    leaked[0]!.onCommit(() => undefined);
    expect(warnings).toHaveLength(1);
  });

  it('names its step', async () => {
    const warnings = captureWarnings(LATE_WARNING);
    const store = memoryOutbox().effects();
    const leaked: MemoryOutboxTransaction[] = [];
    const pay = define('pay', (flow) => flow.step('debit', ({ tx }) => leaked.push(tx), { effects: store }));
    await using kit = await testWorkflow(pay);
    await kit.start(pay, { id: 'a', input: null });
    await kit.result(pay, 'a');

    leaked[0]!.onCommit(() => undefined);

    expect(warnings).toEqual([expect.stringContaining('debit')]);
  });
});

it.each([
  { sql: 'COMMIT', end: success(), count: 1 },
  { sql: 'COMMIT', end: poison('no such customer'), count: 1 },
  { sql: 'SELECT 1', end: success(), count: 0 },
  { sql: 'SELECT 1', end: poison('no such customer'), count: 0 },
])('on SQLite, a handler that sends $sql and returns $end.kind gets $count warnings', async ({ sql, end, count }) => {
  const inbox = effects(orders, { store: sqliteEffects({ database: new Database(':memory:') }), ttlMs: days(1) });
  const handler = defineHandler({
    ...HANDLER,
    effects: inbox,
    handle(delivery) {
      inbox.transaction(delivery).exec(sql);
      return end;
    },
  });
  const { logger, problems } = problemLog();
  await using kit = await testRuntime({ handlers: [handler], logger });
  await kit.publish(orders, 'A');
  await kit.publish(orders, 'B');
  await expect.poll(() => kit.outcomes()).toHaveLength(2);

  expect(problems().match(/handler has committed its own transaction/g) ?? []).toHaveLength(count);
});
