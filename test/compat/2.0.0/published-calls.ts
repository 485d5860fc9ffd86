// The part of `worker.ts` that stores what a client of release 1ae537ed publishes during an outage of the store, and an
// early signal that has expired. Change it only to take an upgrade step.
import { PulseworkError, Runtime, hours } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { WorkflowClient, Workflows } from 'pulsework/workflow';
import { until } from '../1.5.0/workflows.js';
import { broker, clock, clockFrom, newStores } from './site.js';
import { carrier, notice, withdrawals } from './workflows.js';

const EVENTS = 'pulsework-workflow-notice';
const EVENT_SUBSCRIPTION = 'pulsework-workflows';
/** The runs that wait for an event which no worker has read. */
const WAITING_IDS = ['signalled', 'cancelled', 'terminated', 'withdrawn', 'unpaused'];

const backlog = () => broker.stats(EVENTS).subscriptions.get(EVENT_SUBSCRIPTION)?.backlog;

function untilWaiting(workflows: WorkflowClient, id: string): Promise<void> {
  return until(async () => (await workflows.describe(notice, id))?.waits[0]?.name === 'go');
}

async function connectDuringOutage(runtime: Runtime): Promise<WorkflowClient> {
  const store = newStores().workflows;
  const client = await WorkflowClient.connect({ runtime, store, contracts: [notice] });
  const fail = () => Promise.reject(new PulseworkError('STORE_UNREACHABLE', 'the database is down'));
  Object.assign(store, { start: fail, append: fail, get: fail, read: fail });
  return client;
}

async function sendSignalTwoDaysAgo(): Promise<void> {
  const pastBroker = new EmbeddedBroker({ clock: clockFrom(clock.now() - hours(48)) });
  const runtime = await Runtime.start({ transport: embedded({ broker: pastBroker }), handlers: [] });
  const client = await WorkflowClient.connect({ runtime, store: newStores().workflows, contracts: [notice] });
  await client.signal(notice, 'expired', 'go', 'too early');
}

/**
 * Starts the only worker of the first process that runs `notice` and `carrier`.
 * @param callerRuntime outlives that worker
 * @returns a function that stops it, and leaves its events
 */
export async function startNoticeWorker(callerRuntime: Runtime): Promise<() => Promise<void>> {
  await sendSignalTwoDaysAgo();
  const store = newStores().workflows;
  const listExpiredSignals = store.listExpiredSignals.bind(store);
  const paused = Promise.withResolvers<void>();
  store.listExpiredSignals = (request) => paused.promise.then(() => listExpiredSignals(request));
  const runtime = await Runtime.start({ transport: embedded({ broker }), handlers: [] });
  const workflows = await Workflows.start({ runtime, store, definitions: [notice, carrier], scanIntervalMs: 200 });
  const caller = await connectDuringOutage(callerRuntime);

  // Both calls leave a receipt, which outlives the workflow. A second subscription keeps their messages.
  broker.createSubscription(EVENTS, 'copy');
  await caller.start(notice, { id: 'receipt', input: null });
  await caller.signal(notice, 'receipt', 'go', 'published');
  await until(async () => (await workflows.describe(notice, 'receipt'))?.status === 'completed' && backlog() === 0);
  await workflows.delete(notice, 'receipt');

  for (const id of WAITING_IDS) await workflows.start(notice, { id, input: null });
  for (const id of WAITING_IDS) await untilWaiting(workflows, id);
  await workflows.pause(notice, 'unpaused');
  await until(async () => (await workflows.describe(notice, 'unpaused'))?.error !== undefined);

  return async () => {
    for (const { subscription, topics } of runtime.health()) runtime.subscription(subscription, topics[0]!).pause();
    paused.resolve();
    await until(async () => (await listExpiredSignals({ nowMs: clock.now(), afterSeq: 0, limit: 1 })).length === 0);
    await runtime.drain();

    await caller.start(notice, { id: 'started', input: null });
    for (const id of ['started', 'signalled']) await caller.signal(notice, id, 'go', 'published');
    await caller.cancel(notice, 'cancelled');
    await caller.terminate(notice, 'terminated');
    await callerRuntime.publisher(withdrawals).publish('withdrawn');
    const operator = await WorkflowClient.connect({
      runtime: callerRuntime,
      store: newStores().workflows,
      contracts: [notice],
    });
    await operator.unpause(notice, 'unpaused');
    // A wait with a timeout receives null for it.
    await operator.signal(notice, 'unpaused', 'go');
  };
}

/** Delivers the first two published calls again. Their receipts must keep them from having an effect. */
async function repeatPublishedCalls(): Promise<void> {
  const transport = embedded({ broker });
  const spec = { type: 'exclusive', initialPosition: 'earliest', prefetch: 2, consumerName: 'copier' } as const;
  const consumer = await transport.subscribe({ ...spec, topics: [EVENTS], subscription: 'copy' });
  const publisher = await transport.publisher(EVENTS);
  for (let count = 0; count < 2; count++) {
    const { payload, properties, key } = (await consumer.receive(new AbortController().signal))!;
    await publisher.publish({ payload, properties, key }, publisher.nextSequenceId());
  }
  await until(() => backlog() === 0);
  await transport.close();
}

export async function finishNotices(workflows: Workflows): Promise<object> {
  await repeatPublishedCalls();
  const repeatedStart = (await workflows.describe(notice, 'receipt'))?.status ?? 'ignored';
  await workflows.start(notice, { id: 'receipt', input: null });
  await workflows.signal(notice, 'receipt', 'go', 'sent anew');

  const runs: Record<string, unknown> = {};
  for (const id of ['receipt', 'started', ...WAITING_IDS]) {
    await until(async () => (await workflows.describe(notice, id))?.status !== 'running');
    const { status, result } = (await workflows.describe(notice, id))!;
    runs[id] = { status, result };
  }
  return { repeatedStart, runs };
}
