// The drills that replay acknowledged messages.
import assert from 'node:assert/strict';
import { seconds } from 'pulsework';
import { untilNoBacklog } from '../../backlogs.js';
import type { Drill } from '../../drill.js';
import { each } from '../../numbered.js';
import type { Site } from '../../site.js';

const HEADING = 'Reprocess messages after a bad deploy';
const service = new URL('../../services/message-handlers.ts', import.meta.url);

function keepIndexing(site: Site) {
  return site.keepBusy({ send: (id) => site.publishIds('documents', [id]), effects: ['index'] });
}

function untilRetries(site: Site, count: number): Promise<void> {
  return site.until(`${count} retries`, async () => (await site.backlog('documents-index-RETRY', 'index')) === count);
}

const badRelease: Drill = {
  title: 'a replay corrects the wrong documents once, and leaves retries and dead letters to their own routes',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    const block = section.block(0);
    await site.deploy('bad');
    await site.publishIds('documents', ['earlier-1']);
    await site.expectEffects({ 'earlier-1': ['index'] });
    const since = new Date().toISOString();
    site.ledger.disturb('misindex', 'fails', ['doc-dead', 'doc-retrying']);
    await site.publishIds('documents', ['doc-dead']);
    await untilRetries(site, 1);
    await site.run('pulsework retries run index --yes');
    await site.untilLetters('documents', 'index', 1);
    await untilRetries(site, 0);
    await site.publishIds('documents', ['doc-1', 'doc-2', 'doc-retrying']);
    await site.expectEffects(each(['doc-1', 'doc-2'], ['misindex']));
    await untilRetries(site, 1);
    const variables = { SINCE: since, UNTIL: new Date().toISOString() };
    keepIndexing(site);

    await site.deploy('fixed');
    // The skipped messages make the exit code 1.
    await site.pasteTwice(block, { variables, mayFail: true });
    const corrected = { ...each(['doc-1', 'doc-2'], ['misindex', 'index']), 'earlier-1': ['index'] };
    await site.expectEffects({ ...corrected, ...each(['doc-dead', 'doc-retrying'], []) });

    await site.run('pulsework retries run index --yes');
    await site.run('pulsework dead-letters redrive --handler index --yes');
    await untilNoBacklog(site, 'documents-index-RETRY', 'index');
    await site.expectEffects({ ...corrected, ...each(['doc-dead', 'doc-retrying'], ['index']) });

    site.env['RELEASE'] = 'unprotected';
    await site.paste(block, { variables });
    await site.expectEffects({ 'doc-1': ['misindex', 'index', 'index'] });
    section.requireWarning('only if the handler has `idempotent` or `effects`', block);
  },
};

const secondRepair: Drill = {
  title: 'a second repair of the same messages runs only under a new replay id',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    const block = section.block(0);
    const since = new Date().toISOString();
    await site.deploy('bad');
    await site.publishIds('documents', ['doc-1']);
    await site.expectEffects({ 'doc-1': ['misindex'] });
    await untilNoBacklog(site, 'documents', 'index');
    const variables = { SINCE: since, UNTIL: new Date().toISOString() };
    keepIndexing(site);

    // The first repair still has the bug.
    await site.paste(block, { variables });
    site.env['RELEASE'] = 'fixed';
    const [, reused] = await site.paste(block, { variables, mayFail: true });
    assert.equal(reused!.code, 1);
    await site.expectEffects({ 'doc-1': ['misindex', 'misindex'] });
    section.requireWarning('Use a new `--replay-id` for each repair', block);

    await site.paste(block, { variables, names: { 'fix-1': 'fix-2' } });
    await site.expectEffects({ 'doc-1': ['misindex', 'misindex', 'index'] });
  },
};

const pausedHandler: Drill = {
  title: 'a replay while the handler is paused leaves the waiting messages to the workers',
  sections: [HEADING],
  service,
  async run(site) {
    const block = site.section(HEADING).block(0);
    const since = new Date().toISOString();
    await site.deploy('bad');
    await site.publishIds('documents', ['doc-1']);
    await site.expectEffects({ 'doc-1': ['misindex'] });
    await site.run('pulsework pause index');
    await site.publishIds('documents', ['doc-waiting']);
    const healthy = keepIndexing(site);
    await site.deploy('fixed');

    const variables = { SINCE: since, UNTIL: new Date().toISOString() };
    await site.pasteTwice(block, { variables, mayFail: true });
    await site.run('pulsework resume index');
    await healthy.audit();
    await untilNoBacklog(site, 'documents', 'index');
    await site.expectEffects({ 'doc-1': ['misindex', 'index'], 'doc-waiting': ['index'] });
  },
};

const overdueRetry: Drill = {
  title: 'a replay skips an overdue retry only with the admin URL',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    const block = section.block(0);
    const since = new Date().toISOString();
    await site.deploy('unprotected');
    const documents = ['doc-with-url', 'doc-without-url'];
    const endFailures = site.ledger.disturb('index', 'fails', documents);
    await site.publishIds('documents', documents);
    await site.until('two retries', () => documents.every((id) => site.ledger.attemptsOf('index', id) > 1));
    const variables = { SINCE: since, UNTIL: new Date().toISOString() };
    const healthy = keepIndexing(site);
    await site.run('pulsework pause index');
    // A restart ends the attempts that were still running.
    await site.deploy('unprotected');
    const overdueMs = Date.now() + seconds(2);
    await site.until('the end of the delays', () => Date.now() > overdueMs);
    endFailures();

    const replayKey = (key: string) =>
      site.paste(block, { variables, names: { '--handler index': `--handler index --key ${key}` }, mayFail: true });
    if (!section.says('Set `PULSAR_ADMIN_URL`')) delete site.env['PULSAR_ADMIN_URL'];
    await replayKey('doc-with-url');
    delete site.env['PULSAR_ADMIN_URL'];
    const plain = `pulsework replay --handler index --since ${since} --yes 2>&1`;
    assert.match(await site.run(plain, { mayFail: true }), /nothing was replayed/);
    await replayKey('doc-without-url');
    await site.run('pulsework resume index');
    await healthy.audit();
    await untilRetries(site, 0);
    await site.expectEffects({ 'doc-with-url': ['index'], 'doc-without-url': ['index', 'index'] });
    section.requireWarning('a waiting message can then run twice', block);
  },
};

const oneMessage: Drill = {
  title: 'an acknowledged message whose work is missing is found, and replayed alone',
  sections: ['Find a message'],
  service,
  async run(site) {
    const section = site.section('Find a message');
    const since = new Date().toISOString();
    await site.deploy('bad');
    keepIndexing(site);
    await site.publishIds('documents', ['doc-7', 'doc-8']);
    await site.expectEffects(each(['doc-7', 'doc-8'], ['misindex']));
    await site.deploy('fixed');
    const [found] = await site.paste(section.block(0));
    assert.match(found!.output, /acknowledged/);

    const key = /with `(--key \S+)`/.exec(section.text)?.[1] ?? '';
    const replay = site.section(HEADING).block(0);
    const options = {
      variables: { SINCE: since, UNTIL: new Date().toISOString() },
      names: { '--handler index': `--handler index ${key}` },
    };
    await site.paste(replay, options);
    const repeat = await site.paste(replay, { ...options, mayFail: true });
    assert.match(repeat.at(-1)!.output, /No message ran/);
    await site.expectEffects({ 'doc-7': ['misindex', 'index'], 'doc-8': ['misindex'] });
  },
};

export const REPLAYS: readonly Drill[] = [badRelease, secondRepair, pausedHandler, overdueRetry, oneMessage];
