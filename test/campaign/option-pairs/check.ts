// Runs an application through a success, a retry, a dead letter and its redrive, and compares the results with a model.
import { deepStrictEqual, rejects } from 'node:assert/strict';
import { Runtime, defineHandler, success, topic } from 'pulsework';
import { scattered } from '../../support/seeded.js';
import { deployedName, has, topicsOf, type Application, type Style, type Text } from './application.js';
import { UNSET, coveringArray, type Row } from './covering-array.js';
import type { Deployment, EntryPoint, LetterQueue } from './entry-points.js';
import { CONFLICTS, LEVELS, NESTING } from './samples.js';

/** The messages that an application publishes when it accepts an order. */
function expectedMessages(row: Row, id: string): string[] {
  const when = (path: string, text: string): string[] => (has(row, path) ? [text] : []);
  const facts = [`key ${id}`, `attempt ${id === 'flaky' ? 2 : 1}`];
  if (!has(row, 'handler.batch')) {
    facts.push(
      ...when('runtime.plugins', 'runtime'),
      ...when('handler.plugins', 'handler'),
      ...when('runtime.currentDelivery', 'current'),
    );
  }
  const input = has(row, 'workflow.triggers.input') ? 'mapped' : 'ok';
  const how = has(row, 'step.remote') ? ' remotely' : '';
  const messages = [
    `injected ${id}`,
    `charged ${id}: ${facts.join(', ')}`,
    ...when('runtime.outbox', `booked ${id}`),
    ...when('runtime.workflows', `shipped ${id}: ${id} in a box${how}, attempt 2`),
    ...(id === 'flaky' ? when('step.compensate', 'undone flaky') : []),
    ...(id === 'ok' ? when('workflow.triggers', `shipped triggered: ${input} unpacked${how}, attempt 2`) : []),
  ];
  return has(row, 'topic.payload') && has(row, 'topic.encode') ? messages : messages.map((text) => `${text} `);
}

function expectedLetter(row: Row) {
  const limit = ['handler', 'runtime'].map((part) => `${part}.redelivery.maxDeliveries`).find((path) => has(row, path));
  return {
    cause: limit === undefined ? 'poison' : 'redeliveries-exhausted',
    attempts: limit === undefined ? 1 : Number(row[limit]),
    key: 'bad',
    payload: { text: 'bad' },
  };
}

/** Reads the application's output as another service would, without its validator. */
function observe({ row }: Application, deployment: Deployment, seen: string[]): Promise<Runtime> {
  const { receipts, ledger } = topicsOf(row);
  const reader = defineHandler({
    name: 'observer',
    source: [receipts, ledger].map(({ name, codec }) => topic(deployedName(row, name), { codec })),
    subscription: 'observer',
    handle({ payload }) {
      seen.push((payload as Text).text);
      return success();
    },
  });
  for (const name of ['receipts', 'ledger']) deployment.broker.createSubscription(deployedName(row, name), 'archive');
  return Runtime.start({ transport: deployment.connect(), handlers: [reader] });
}

async function redrive(row: Row, deployment: Deployment, queue: LetterQueue): Promise<void> {
  const letters = await deployment.deadLetters(queue);
  deepStrictEqual(
    letters.map(({ cause, attempts, key, payload }) => ({ cause, attempts, key, payload: { ...(payload as Text) } })),
    [expectedLetter(row)],
  );
  // An encrypted letter omits its reason, because properties are not encrypted.
  if (has(row, 'handler.redact') || !has(row, 'topic.producer.encryptWith')) {
    deepStrictEqual(
      { showsSecret: letters[0]!.reason?.includes('secret-1') ?? false },
      { showsSecret: !has(row, 'handler.redact') },
    );
  }
  // The handler cannot publish from a second process while the worker has exclusive access.
  const isExclusive = has(row, 'topic.producer.accessMode') && !has(row, 'handler.retryTopic');
  if (isExclusive) await rejects(deployment.redrive(queue), /"accessMode: .*redrive via "source"/);
  deepStrictEqual(
    { redriven: await deployment.redrive(isExclusive ? { ...queue, via: 'source' } : queue) },
    { redriven: 1 },
  );
}

async function exercise({ row }: Application, deployment: Deployment, seen: string[]): Promise<string[]> {
  const { broker } = deployment;
  const orders = deployedName(row, 'orders');
  const stats = (name: string, subscription: string) =>
    broker
      .partitionsOf(name)
      .map((part) => (broker.hasTopic(part) ? broker.stats(part).subscriptions.get(subscription) : undefined));
  const backlog = (name: string, subscription: string) =>
    stats(name, subscription).reduce((sum, each) => sum + (each?.backlog ?? 0), 0);
  async function reaches(what: string, actual: () => unknown, expected: unknown): Promise<void> {
    await deployment.until(() => JSON.stringify(actual()) === JSON.stringify(expected));
    deepStrictEqual({ [what]: actual() }, { [what]: expected });
  }

  const subscriptions = ['billing'];
  if (has(row, 'workflow.triggers')) {
    subscriptions.push(has(row, 'workflow.triggers.subscription') ? 'shipping' : 'pulsework-workflow-ship');
  }
  const isSubscribed = () =>
    subscriptions.flatMap((name) => stats(orders, name)).every((each) => each?.consumers.length);
  await reaches('subscribed', isSubscribed, true);

  const letterTopic = has(row, 'handler.deadLetterTopic') ? deployedName(row, 'failures') : `${orders}-billing-DLQ`;
  const retainedBy = row['handler.deadLetterSubscription'] === UNSET ? 'billing' : 'operators';
  const queue =
    row['handler.deadLetterSubscription'] === 'false' ? { topic: letterTopic, subscription: retainedBy } : {};
  if ('topic' in queue) broker.createSubscription(letterTopic, retainedBy);

  const action = row['handler.deadLetter'] === UNSET ? 'publish' : row['handler.deadLetter'];
  // A blocked message counts towards `maxHeldBytes` until a restart, so it could pause the others for ever.
  await deployment.publish(action === 'block' ? ['flaky', 'ok'] : ['flaky', 'ok', 'bad']);
  if (row['handler.onDeadLetter'] === 'block-key') {
    await broker.publish(deployedName(row, 'alerts'), { payload: Buffer.from(JSON.stringify(orders)), properties: {} });
  }
  const expected = ['flaky', 'ok'].flatMap((id) => expectedMessages(row, id)).sort();
  await reaches('published', () => seen.toSorted(), expected);
  if (action === 'block') await deployment.publish(['bad']);
  const retries = row['handler.retryTopic'] === 'retries' ? deployedName(row, 'retries') : `${orders}-billing-RETRY`;
  const backlogs = () => ({
    unacknowledged: backlog(orders, 'billing') + backlog(retries, 'billing'),
    deadLetters: backlog(letterTopic, retainedBy),
  });
  const blocked = Number(action === 'block');
  await reaches('backlogs', backlogs, { unacknowledged: blocked, deadLetters: Number(action === 'publish') });
  if (action !== 'publish') return expected;

  await redrive(row, deployment, queue);
  const all = [...expected, ...expectedMessages(row, 'bad')].sort();
  await reaches('published after the redrive', () => seen.toSorted(), all);
  await reaches('backlogs after the redrive', backlogs, { unacknowledged: 0, deadLetters: 0 });
  return all;
}

/** @throws if the application does not start, or if a result differs from the model. */
export async function checkApplication(application: Application, entryPoint: EntryPoint): Promise<void> {
  const deployment = await entryPoint(application);
  const seen: string[] = [];
  let observer: Runtime | undefined;
  let expected: string[];
  try {
    observer = await observe(application, deployment, seen);
    expected = await exercise(application, deployment, seen);
    await deployment.inspect?.(expected.filter((text) => !text.startsWith('booked')));
  } finally {
    let isClosed = observer === undefined;
    void observer?.close().then(() => (isClosed = true));
    await deployment.until(() => isClosed);
    await deployment.stop();
  }
  const hooks = ['onStart', 'onStop'].filter((name) => has(application.row, `runtime.${name}`));
  deepStrictEqual({ published: seen.sort(), hooks: deployment.hooks() }, { published: expected, hooks });
}

/** Checks a few applications at a time, because each mostly waits. Returns a report for each one that fails. */
export async function failuresOf(applications: readonly Application[], entryPoint: EntryPoint): Promise<string[]> {
  const failures: string[] = [];
  const waiting = [...applications];
  const checkInTurn = async (): Promise<void> => {
    // One fault can fail every application, each after a long wait.
    while (waiting.length > 0 && failures.length < 3) {
      const application = waiting.shift()!;
      await checkApplication(application, entryPoint).catch((error: unknown) => {
        const { style, row } = application;
        const options = Object.keys(row).flatMap((path) => (row[path] === UNSET ? [] : `${path}=${row[path]}`));
        failures.push(`${String(error)}\nin the ${style} style with ${options.sort().join(' ')}`);
      });
    }
  };
  await Promise.all(Array.from({ length: 8 }, checkInTurn));
  return failures;
}

/** Applications that together hold every pair of option values that can run. */
export function generateApplications(style: Style, seed: number): Application[] {
  return coveringArray(LEVELS, [...CONFLICTS, ...NESTING], scattered(seed)).map((row) => ({ style, row }));
}
