// The Python and Java services that docs/guides/workflows/remote-steps.md describes, on Pulsar and PostgreSQL.
import type { Delivery } from 'pulsework';
import { expect } from 'vitest';
import { postgresUrlForTest } from '../support/servers/postgres/postgres-for-test.js';
import { needsClient, test } from '../support/servers/real-pulsar/integration-test.js';
import { CHARGE_TIMEOUT_MS, openShop } from './other-languages-shop.js';

type Shop = Awaited<ReturnType<typeof openShop>>;

const place = (id: string, cents: number, card = 'visa') => `orders.place("${id}", ${JSON.stringify({ card, cents })})`;
const pack = (id: string) => `orders.call("POST", "${id}", "/signals/packed", {"parcel": "${id}"})`;
const cancel = (id: string) => `orders.call("POST", "${id}", "/cancel")`;
const wait = (id: string) => `orders.wait("${id}")`;
const completed = (id: string) => ({
  id,
  status: 'completed',
  result: { parcel: id, paymentId: expect.any(String) as string },
});
const addressOf = ({ properties }: Delivery) =>
  JSON.parse(properties['pulsework-workflow-step']!) as { idempotencyKey: string; expiresAfterMs?: number };
const charged = ({ bank }: Shop, cents: number) => expect.poll(() => bank.movesOf(cents)).toEqual(['charge']);

// The two shops mostly wait, so they run at the same time.
test('Python places orders, which a Python or a Java service charges and refunds', async ({ pulsar, skip }) => {
  const languages = ['python', 'java'] as const;
  for (const language of languages) await needsClient(language, skip);
  const postgresUrl = await postgresUrlForTest(skip);

  const [python, java] = await Promise.allSettled(
    languages.map(async (language) => runStories(await openShop(pulsar, postgresUrl, language))),
  );

  for (const [language, outcome] of Object.entries({ python, java })) {
    if (outcome?.status === 'rejected') console.error(`with the ${language} service:`, outcome.reason);
  }
  expect({ python, java }).toMatchObject({ python: { status: 'fulfilled' }, java: { status: 'fulfilled' } });
});

async function runStories(shop: Shop) {
  const worker = shop.startWorker();
  await Promise.all([skipsExpiredRequests, rejectsInvalidInput, reportsBlockedRun].map((story) => story(shop)));
  await Promise.all([completesOnce, failsIfDeclined, refundsIfCancelled, obeysEvents].map((story) => story(shop)));
  await refundsLateCharge(shop);
  await refundsChargeWithLostAnswer(shop);
  await survivesKilledWorker(shop, worker);

  const shipped = () => shop.shipments.map(({ payload }) => (payload as { parcel: string }).parcel);
  await expect.poll(() => [...new Set(shipped())].sort()).toEqual(['by-event', 'killed', 'paid/é 1', 'renewed']);
}

/** The service starts only after the requests of three orders have expired. */
async function skipsExpiredRequests(shop: Shop) {
  await shop.python(place('expired', 101), place('renewed', 102), place('stopped', 103));
  const requestsOf = (id: string) => shop.requests.filter(({ key }) => key === id).length;
  await expect.poll(() => ['expired', 'renewed', 'stopped'].every(requestsOf)).toBe(true);
  const terminate = 'events.send(events.ORDER_EVENTS, "expired", "terminate", eventId="stop-1")';
  expect(await shop.python(cancel('stopped'), terminate, wait('expired'))).toMatchObject({ status: 'terminated' });
  // A step asks again when its request has expired, so by the third request all of the terminated order's have.
  const sent = requestsOf('renewed');
  await expect.poll(() => requestsOf('renewed')).toBeGreaterThan(sent + 1);

  shop.startService();

  expect(await shop.python(pack('renewed'), wait('renewed'))).toEqual(completed('renewed'));
  expect([shop.bank.movesOf(101), shop.bank.movesOf(102)]).toEqual([[], ['charge']]);
  expect(await shop.python(wait('stopped'))).toMatchObject({ status: 'cancelled' });
  expect(shop.bank.movesOf(103)).toEqual(['charge', 'refund']);
  const { idempotencyKey } = addressOf(shop.requests.find(({ key }) => key === 'expired')!);
  const report = expect.objectContaining({ isExpired: true, onlyFor: idempotencyKey }) as object;
  await expect
    .poll(() => shop.events.map(({ payload }) => (payload as { payload?: object }).payload))
    .toContainEqual(report);
}

async function completesOnce({ python, bank }: Shop) {
  const id = 'paid/é 1';
  expect(await python(place(id, 201), place(id, 202))).toEqual({ id, status: 'running' });
  expect(await python(pack(id), wait(id))).toEqual(completed(id));
  expect(await python(place(id, 201))).toEqual(completed(id));
  expect(await python(cancel(id))).toMatchObject({ http: 409 });
  expect([bank.movesOf(201), bank.movesOf(202)]).toEqual([['charge'], []]);
}

async function failsIfDeclined({ python }: Shop) {
  const error = { code: 'WORKFLOW_STEP_FAILED', message: expect.stringContaining('card declined') as string };
  expect(await python(place('declined', 301, 'stolen'), wait('declined'))).toMatchObject({ status: 'failed', error });
}

async function refundsIfCancelled(shop: Shop) {
  await shop.python(place('cancelled', 401));
  await charged(shop, 401);
  expect(await shop.python(cancel('cancelled'), wait('cancelled'))).toMatchObject({ status: 'cancelled' });
  expect(shop.bank.movesOf(401)).toEqual(['charge', 'refund']);
}

async function rejectsInvalidInput({ python, deadLetters }: Shop) {
  const reason = expect.stringContaining('cents') as string;
  expect(await python(place('invalid', -1))).toEqual({ http: 422, code: 'WORKFLOW_VALUE_INVALID', message: reason });

  await python('events.start("invalid", {"card": "visa", "cents": -1})');
  await expect.poll(() => deadLetters.length).toBe(1);
  expect([deadLetters[0]!.key, deadLetters[0]!.properties]).toMatchObject([
    'invalid',
    { 'pulsework-reason': reason, 'pulsework-handler': 'pulsework-workflow-order' },
  ]);
  expect(await python(wait('invalid'))).toMatchObject({ http: 404 });
}

async function reportsBlockedRun({ python }: Shop) {
  const error = { message: expect.stringContaining('a bug') as string };
  expect(await python(place('blocked', 501, 'bug'), wait('blocked'))).toMatchObject({ status: 'blocked', error });
}

async function obeysEvents(shop: Shop) {
  const start = 'events.start("by-event", {"card": "visa", "cents": 601})';
  await shop.python(start, start, 'events.signal("by-event", "packed", {"parcel": "by-event"}, "scan-1")');
  await charged(shop, 601);
  expect(await shop.python(wait('by-event'))).toEqual(completed('by-event'));
  expect(shop.bank.movesOf(601)).toEqual(['charge']);
}

async function refundsLateCharge(shop: Shop) {
  const answer = shop.bank.holdNextAnswer();
  await shop.python(place('late', 701));
  await charged(shop, 701);
  await shop.publishCancellation('late');
  // Without a receipt, the workflow ends after two timeouts. With one, it asks again.
  const requests = () => shop.requests.filter(({ key }) => key === 'late');
  const isLate = ({ publishTimeMs }: Delivery) =>
    publishTimeMs > requests()[0]!.publishTimeMs + 1.9 * CHARGE_TIMEOUT_MS;
  // On a busy machine, the first request can expire. The workflow then waits for its renewal without asking again.
  const isRenewal = (request: Delivery) => addressOf(request).expiresAfterMs !== CHARGE_TIMEOUT_MS;
  await expect.poll(() => requests().some((request) => isLate(request) || isRenewal(request))).toBe(true);
  answer();

  expect(await shop.python(wait('late'))).toMatchObject({ status: 'cancelled' });
  expect(shop.bank.movesOf(701)).toEqual(['charge', 'refund']);
}

async function refundsChargeWithLostAnswer(shop: Shop) {
  const answer = shop.bank.holdNextAnswer();
  await shop.python(place('lost', 801));
  await charged(shop, 801);
  await shop.python(cancel('lost'));
  answer(new Response(null, { status: 504 }));

  expect(await shop.python(wait('lost'))).toMatchObject({ status: 'cancelled' });
  expect(shop.bank.movesOf(801)).toEqual(['charge', 'refund']);
}

async function survivesKilledWorker(shop: Shop, worker: ReturnType<Shop['startWorker']>) {
  const answer = shop.bank.holdNextAnswer();
  const waiting = shop.python(place('killed', 901), pack('killed'), wait('killed'));
  await charged(shop, 901);
  await worker.kill();
  answer();
  shop.startWorker();

  expect(await waiting).toEqual(completed('killed'));
  expect(shop.bank.movesOf(901)).toEqual(['charge']);
}
