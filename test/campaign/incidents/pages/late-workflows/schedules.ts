// Drills for schedules. The schedule `nightly` reports on `eu` every two seconds, and `overseas` on `us`.
import assert from 'node:assert/strict';
import type { Drill } from '../../drill.js';
import { each } from '../../numbered.js';
import type { Site } from '../../site.js';

const service = new URL('../../services/late-orders.ts', import.meta.url);
const TICK_MS = 2_000;
const SENT = ['build', 'send'];
const EXAMPLE_TIME = '2030-01-01T17:00:00.000Z';

async function startReporting(site: Site): Promise<void> {
  await site.deploy('schedules');
  site.keepBusy({ send: (id) => site.publish('reports', id), effects: SENT, everyMs: 2_000 });
  await untilTickAfter(site, 'eu', 0);
}

/** The times of the ticks whose report has been sent. */
function sentTicks(site: Site, region: string): number[] {
  const sent = site.ledger.effects.filter(({ action, id }) => action === 'send' && id.startsWith(`${region} `));
  return sent.map(({ id }) => Date.parse(id.slice(region.length + 1)));
}

function untilTickAfter(site: Site, region: string, timeMs: number): Promise<void> {
  return site.until(`a tick for ${region}`, () => sentTicks(site, region).some((tickMs) => tickMs > timeMs));
}

function ticksBetween(fromMs: number, toMs: number): string[] {
  const times: string[] = [];
  for (let tickMs = Math.ceil(fromMs / TICK_MS) * TICK_MS; tickMs <= toMs; tickMs += TICK_MS) {
    times.push(new Date(tickMs).toISOString());
  }
  return times;
}

const reportsOf = (region: string, times: readonly string[]): string[] => times.map((time) => `${region} ${time}`);

/** Lets some ticks pass while `nightly` is paused. @returns their times */
async function missTicks(site: Site): Promise<string[]> {
  const fromMs = Date.now();
  const toMs = fromMs + 2 * TICK_MS;
  await untilTickAfter(site, 'us', toMs);
  return ticksBetween(fromMs, toMs);
}

/** The other schedule must have sent each tick once, and `nightly` none twice. */
async function auditTicks(site: Site): Promise<void> {
  const overseas = sentTicks(site, 'us');
  await site.expectEffects(each(reportsOf('us', ticksBetween(Math.min(...overseas), Math.max(...overseas))), SENT));
  const nightly = sentTicks(site, 'eu').map((tickMs) => new Date(tickMs).toISOString());
  await site.expectEffects(each(reportsOf('eu', nightly), SENT));
}

export const missedTick: Drill = {
  title: 'a resumed schedule leaves out the ticks of its pause, and each of them can be started once',
  sections: ['A scheduled run is missing'],
  service,
  async run(site) {
    const section = site.section('A scheduled run is missing');
    const startTick = (time: string, mayFail = false) =>
      site.paste(section.block(1), { names: { [EXAMPLE_TIME]: time }, mayFail });
    await startReporting(site);
    const sentTime = new Date(sentTicks(site, 'eu')[0]!).toISOString();
    await site.run('pulsework schedules pause report nightly');
    const missed = await missTicks(site);
    assert.match(await site.run('pulsework schedules show report nightly'), /paused/);

    await site.pasteTwice(section.block(0));
    await untilTickAfter(site, 'eu', Date.now());
    await site.expectEffects(each(reportsOf('eu', missed), []));

    const allowSending = site.ledger.disturb('send', 'fails', reportsOf('eu', missed));
    for (const time of missed) await startTick(time);
    for (const time of [...missed, sentTime]) await startTick(time, true);
    allowSending();
    await site.expectEffects(each(reportsOf('eu', missed), SENT));
    await startTick(missed[0]!, true);

    // A time without milliseconds is another id, so the report of that tick is sent again.
    const shortTime = sentTime.replace('.000Z', 'Z');
    await startTick(shortTime);
    await site.expectEffects({ [`nightly@${shortTime}`]: SENT });
    section.requireWarning('end it with `.000Z`', section.block(1));
    await auditTicks(site);
  },
};

export const extraRun: Drill = {
  title: 'a paused schedule stops ticking, and only its extra run is cancelled, once',
  sections: ['A scheduled job ran twice'],
  service,
  async run(site) {
    const section = site.section('A scheduled job ran twice');
    await startReporting(site);
    site.ledger.disturb('send', 'fails', /-manual-/);
    const allowDiscard = site.ledger.disturb('discard', 'fails');
    await site.run('pulsework schedules trigger report nightly');
    await site.until('the extra run', () => site.ledger.effects.some(({ id }) => id.includes('-manual-')));
    const runs = await site.json<{ id: string }>('pulsework workflows list report --since 2d --limit 1000 --json');
    const variables = { ID: runs.find(({ id }) => id.includes('-manual-'))!.id };

    await site.pasteTwice(section.block(0));
    const missed = await missTicks(site);
    await site.pasteTwice(section.block(1), { variables });
    allowDiscard();
    await site.untilStatus('report', variables.ID, 'cancelled');
    await site.paste(section.block(1), { variables, mayFail: true });
    // A cancellation does not undo a completed run.
    const completedId = `nightly@${new Date(sentTicks(site, 'eu')[0]!).toISOString()}`;
    await site.paste(section.block(1), { variables: { ID: completedId }, mayFail: true });

    await site.paste(site.section('A scheduled run is missing').block(0));
    await untilTickAfter(site, 'eu', Date.now());
    await site.expectEffects({ [variables.ID]: ['build', 'discard'], ...each(reportsOf('eu', missed), []) });
    await auditTicks(site);
  },
};
