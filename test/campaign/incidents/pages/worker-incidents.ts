// The drills of docs/guides/incidents/troubleshooting.md.
import assert from 'node:assert/strict';
import type { Drill, PageDrills } from '../drill.js';
import { each, numbered } from '../numbered.js';
import type { Site } from '../site.js';

const service = new URL('../services/backlog-jobs.ts', import.meta.url);

function keepIndexing(site: Site) {
  return site.keepBusy({ send: (id) => site.publish('documents', id), effects: ['index'] });
}

const forgottenPause: Drill = {
  title: 'status names a forgotten pause, and the backlog runs once after the resume',
  sections: ['Find out why a backlog grows'],
  service,
  async run(site) {
    const section = site.section('Find out why a backlog grows');
    await site.startWorker();
    site.keepBusy({ send: (id) => site.publish('bills', id), effects: ['charge'] });
    await site.run('pulsework pause index');
    const documents = numbered('document', 3);
    await site.publishIds('documents', documents);

    const [status] = await site.paste(section.block(0));
    assert.match(status!.output, /index.*paused/i);
    await site.expectEffects(each(documents, []));
    await site.pasteTwice(section.block(1));
    await site.expectEffects(each(documents, ['index']));
  },
};

const hangingHandler: Drill = {
  title: 'a restart and a timeout free a hanging handler, whose interrupted calls repeat',
  sections: ['A handler hangs'],
  service,
  async run(site) {
    await site.startWorker();
    keepIndexing(site);
    const endHang = site.ledger.disturb('charge', 'hangs', /^hanging/);
    const hanging = numbered('hanging', 2);
    await site.publishIds('bills', hanging);
    await site.until('two hanging calls', () => hanging.every((id) => site.ledger.attemptsOf('charge', id) === 1));
    await site.publish('bills', 'waiting-1');

    await site.deploy('timeout');
    await site.untilLetters('bills', 'billing', 2);
    await site.expectEffects({ 'waiting-1': ['charge'] });

    // The service answers at last, so each interrupted call has had its effect before the redrive.
    endHang();
    await site.expectEffects(each(hanging, ['charge', 'charge', 'charge']));
    site.section('A handler hangs').requireWarning('they may already have had their effect');
  },
};

const dependencyDown: Drill = {
  title: 'work that is paused during an outage, or dead-lettered before, is charged once',
  sections: ['A dependency is down'],
  service,
  async run(site) {
    const section = site.section('A dependency is down');
    await site.startWorker();
    keepIndexing(site);
    const endOutage = site.ledger.disturb('charge', 'is-down');
    await site.publish('bills', 'early-bill');
    await site.publish('orders', 'early-order');
    await site.untilLetters('bills', 'billing', 1);
    await site.untilStatus('checkout', 'early-order', 'stuck');

    await site.pasteTwice(section.block(0));
    await site.publish('bills', 'late-bill');
    await site.publish('orders', 'late-order');
    // A redrive before the end of the outage keeps its letter.
    await site.paste(section.block(2), { mayFail: true });
    await site.untilLetters('bills', 'billing', 1);
    assert.equal(site.ledger.attemptsOf('charge', 'late-bill') + site.ledger.attemptsOf('charge', 'late-order'), 0);
    assert.match(await site.run('pulsework status'), /bank is down/);

    endOutage();
    await site.pasteTwice(section.block(1));
    await site.pasteTwice(section.block(2));
    await site.run('pulsework workflows retry checkout early-order --yes');
    await site.expectEffects({
      ...each(['early-bill', 'late-bill'], ['charge']),
      ...each(['early-order', 'late-order'], ['reserve', 'charge']),
    });
  },
};

const timedOutCharge: Drill = {
  title: 'the redrive after an outage repeats a charge that had only timed out',
  sections: ['A dependency is down'],
  service,
  async run(site) {
    const section = site.section('A dependency is down');
    await site.deploy('timeout');
    keepIndexing(site);
    const endHang = site.ledger.disturb('charge', 'hangs');
    await site.publish('bills', 'unanswered');
    await site.untilLetters('bills', 'billing', 1);
    endHang();
    await site.expectEffects({ unanswered: ['charge', 'charge'] });

    await site.deploy('first');
    await site.paste(section.block(2));
    await site.expectEffects({ unanswered: ['charge', 'charge', 'charge'] });
    section.requireWarning('may have had its effect', section.block(2));
  },
};

/** Lets a message and a step fail once, which begins a backoff of a day. @returns a function that ends the failures */
async function beginBackoffs(site: Site, name: string): Promise<() => void> {
  const repair = site.ledger.disturb('index', 'fails', [`${name}-document`, `${name}-file`]);
  await site.publish('documents', `${name}-document`);
  await site.publish('files', `${name}-file`);
  await untilBackoffs(site, name, 1);
  return repair;
}

function untilBackoffs(site: Site, name: string, attempts: number): Promise<void> {
  return site.until(`the backoffs after attempt ${attempts}`, async () => {
    const isTried = ['document', 'file'].every(
      (kind) => site.ledger.attemptsOf('index', `${name}-${kind}`) === attempts,
    );
    if (!isTried) return false;
    const retries = await site.json('pulsework retries list index --json');
    return retries.length === 1 && (await site.run('pulsework workflows run-retries ingest --dry-run')).includes(name);
  });
}

const waitingRetries: Drill = {
  title: 'waiting retries run once, and each paste during the failure uses an attempt',
  sections: ['Run waiting retries now'],
  service,
  async run(site) {
    const section = site.section('Run waiting retries now');
    const block = section.block(0);
    await site.startWorker();
    keepIndexing(site);

    (await beginBackoffs(site, 'recovered'))();
    await Promise.all([site.paste(block), site.paste(block)]);
    await site.expectEffects({ 'recovered-document': ['index'], 'recovered-file': ['reserve', 'index'] });
    await site.paste(block);

    await beginBackoffs(site, 'failing');
    await site.paste(block);
    await untilBackoffs(site, 'failing', 2);
    await site.paste(block);
    await site.untilLetters('documents', 'index', 1);
    await site.untilStatus('ingest', 'failing-file', 'stuck');
    await site.expectEffects({
      'recovered-document': ['index'],
      'recovered-file': ['reserve', 'index'],
      'failing-document': [],
      'failing-file': ['reserve'],
    });
    section.requireWarning('Do not repeat them while the work still fails', block);
  },
};

/** Starts workers, as a platform does, until one has dead-lettered the message. */
async function restartUntilLetters(site: Site, count: number): Promise<void> {
  await site.until('a worker that survives', async () => {
    if (!site.workers.some(({ isRunning }) => isRunning)) site.spawnWorker();
    return (await site.countLetters('images', 'thumbnails')) === count;
  });
}

const deadlyMessage: Drill = {
  title: 'a message that kills workers becomes a dead letter by both routes, and runs once after the fix',
  sections: ['A message kills the worker'],
  service,
  async run(site) {
    const section = site.section('A message kills the worker');
    const crashed = await site.startWorker();
    await site.publish('images', 'huge-1');
    await site.until('the crash', () => !crashed.isRunning);
    // No worker confirms this pause.
    await site.paste(section.block(0), { mayFail: true });
    await site.startWorker();
    const healthy = keepIndexing(site);
    await site.paste(section.block(0), { mayFail: true });
    await site.publish('images', 'small-1');
    assert.match(await site.run('pulsework tail images --from 1h --no-follow --json'), /huge-1/);
    await site.deploy('size-check');
    await site.pasteTwice(section.block(1), { mayFail: true });
    await site.untilLetters('images', 'thumbnails', 1);
    await site.expectEffects({ 'small-1': ['resize'] });
    // A crash repeats the other messages that it interrupts, as the page says.
    await healthy.audit();

    await site.paste(section.block(0), { mayFail: true });
    await site.publish('images', 'huge-2');
    await site.deploy('attempt-store');
    await site.paste(section.block(1), { mayFail: true });
    await restartUntilLetters(site, 2);
    assert.equal((await site.json('pulsework dead-letters list --cause process-died --json')).length, 1);

    await site.deploy('fixed');
    await site.run('pulsework dead-letters redrive --handler Thumbnails.resize --yes');
    await site.expectEffects(each(['huge-1', 'huge-2', 'small-1'], ['resize']));
  },
};

const allDown: Drill = {
  title: 'after all workers were down, a paused type sends only the reminders that are still useful',
  sections: ['All workers were down'],
  service,
  async run(site) {
    const section = site.section('All workers were down');
    await site.startWorker();
    keepIndexing(site);
    await site.publishIds('flights', ['departed-1', 'upcoming-1']);
    await site.expectEffects(each(['departed-1', 'upcoming-1'], ['book']));
    const overdueMs = Date.now() + 9_000;
    await site.stopWorkers();
    await site.until('two overdue sleeps', () => Date.now() > overdueMs);

    await site.pasteTwice(section.block(0));
    await site.startWorker();
    await site.publish('orders', 'order-1');
    await site.expectEffects({ 'order-1': ['reserve', 'charge'], 'upcoming-1': ['book'] });
    await site.deploy('stale-check');
    await site.pasteTwice(section.block(1));
    await site.untilStatus('reminder', 'departed-1', 'completed');
    await site.expectEffects({ 'departed-1': ['book'], 'upcoming-1': ['book', 'remind'] });
  },
};

const providerLimit: Drill = {
  title: 'calls that a provider has rejected run once, and a shared limit takes its new rate',
  sections: ["Stay within a provider's limit"],
  service,
  async run(site) {
    const section = site.section("Stay within a provider's limit");
    await site.startWorker();
    keepIndexing(site);
    const endRejections = site.ledger.disturb('sync', 'fails');
    const rejected = numbered('rejected', 3);
    await site.publishIds('contacts', rejected);
    await site.untilLetters('contacts', 'crm', 3);

    await site.pasteTwice(section.block(0));
    await site.publish('contacts', 'waiting-1');
    await site.deploy('rate-limit');
    assert.equal(site.ledger.attemptsOf('sync', 'waiting-1'), 0);
    endRejections();
    await site.pasteTwice(section.block(1));
    await site.expectEffects(each([...rejected, 'waiting-1'], ['sync']));

    await site.paste(site.section("Share a provider's limit", 'tenants').block(0));
    await site.addSamplesOf('tenants');
    await site.deploy('shared-limit');
    await site.pasteTwice(section.block(2));
    const burst = numbered('burst', 40);
    const startMs = Date.now();
    await Promise.all(burst.map((id) => site.publish('contacts', id)));
    await site.expectEffects(each(burst, ['sync']));
    // A slow machine only adds to this. At the old rate, the turns would take 0.8 s.
    const lastCall = site.ledger.effects.findLast(({ action }) => action === 'sync')!;
    assert(lastCall.atMs - startMs >= 1_900, 'the calls were faster than 20 a second');
  },
};

export const workerIncidents: PageDrills = {
  drills: [
    forgottenPause,
    hangingHandler,
    dependencyDown,
    timedOutCharge,
    waitingRetries,
    deadlyMessage,
    allDown,
    providerLimit,
  ],
  withoutProcedure: { 'A worker uses too much memory': 'It names the options that limit the memory of retries.' },
};
