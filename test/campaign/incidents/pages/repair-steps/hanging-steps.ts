// The drills for steps that hang, and that run twice when they are freed.
import assert from 'node:assert/strict';
import type { Drill } from '../../drill.js';
import { connectClient, countKeys, expectAtEnd, untilTried } from '../../workflow-runs.js';

/** Lets the slow step of a healthy run finish before its worker stops. */
const PATIENT_WORKER = ['--no-health', '--drain-deadline', '10s'];

export const hangingStep: Drill = {
  title: 'a restart and a timeout free a hanging step with its key, spare slow steps, and the export finds the repeat',
  sections: ['A step hangs', 'A workflow step ran twice'],
  service: new URL('../../services/slow-steps.ts', import.meta.url),
  async run(site) {
    const section = site.section('A step hangs');
    const since = new Date().toISOString();
    await site.startWorker(PATIENT_WORKER);
    const workflows = await connectClient(site, ['checkout']);
    const start = (id: string) => workflows.start('checkout', { id, input: id });
    site.keepBusy({ send: start, effects: ['charge', 'render'], everyMs: 2_000 });
    const endHang = site.ledger.disturb('charge', 'hangs', ['restarted']);
    await start('restarted');
    await untilTried(site, 'charge', 'restarted');

    await site.stopWorkers();
    endHang();
    site.env['RELEASE'] = section.says('Give each slower step its own `timeoutMs`') ? 'own-timeouts' : 'one-timeout';
    await site.startWorker(PATIENT_WORKER);
    await start('slow');
    const endTimeouts = site.ledger.disturb('charge', 'hangs', ['timed-out']);
    await start('timed-out');
    await expectAtEnd(site, 'checkout', { slow: ['charge', 'render'], restarted: ['charge', 'charge', 'render'] });

    await site.untilStatus('checkout', 'timed-out', 'stuck');
    endTimeouts();
    await site.expectEffects({ 'timed-out': ['charge', 'charge'] });
    section.requireWarning('The interrupted attempt may have had its effect');
    assert.deepEqual([countKeys(site, 'charge', 'restarted'), countKeys(site, 'charge', 'timed-out')], [1, 1]);

    const search = site.section('A workflow step ran twice').block(0);
    const [, found] = await site.pasteTwice(search, { variables: { SINCE: since } });
    assert.deepEqual(found!.output.trim().split('\n').toSorted(), ['restarted', 'timed-out']);
  },
};

export const unansweredRequest: Drill = {
  title: 'a replay answers the request of a remote step, and charges no other order again',
  sections: ['A step hangs'],
  service: new URL('../../services/remote-payments.ts', import.meta.url),
  async run(site) {
    const section = site.section('A step hangs');
    const replay = site.section('Reprocess messages after a bad deploy', 'repair-messages').block(0);
    const since = new Date().toISOString();
    await site.startWorker();
    const workflows = await connectClient(site, ['checkout']);
    const start = (id: string) => workflows.start('checkout', { id, input: id });
    site.keepBusy({ send: start, effects: ['charge', 'ship'] });
    await start('unanswered');
    await site.until('the request', async () => (await site.run('pulsework find unanswered')).includes('acknowledged'));
    await start('answered');
    await site.untilStatus('checkout', 'answered', 'completed');

    await site.deploy('fixed');
    await site.run('pulsework workflows run-retries checkout --yes', { mayFail: true });
    await site.expectEffects({ unanswered: [] });

    const key = section.says('`--key ID`') ? '--key unanswered' : '';
    const options = {
      names: { '--handler index': `--handler charge ${key}` },
      variables: { SINCE: since, UNTIL: new Date().toISOString() },
    };
    await site.paste(replay, options);
    await expectAtEnd(site, 'checkout', { unanswered: ['charge', 'ship'], answered: ['charge', 'ship'] });
    await site.paste(replay, options);
    await site.expectEffects({ unanswered: ['charge', 'ship', 'charge'], answered: ['charge', 'ship'] });
    section.requireWarning('a second command can run the request again');
  },
};
