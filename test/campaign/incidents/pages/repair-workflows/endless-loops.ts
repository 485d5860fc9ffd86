// The drills for workflow code that freezes its workers.
import assert from 'node:assert/strict';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Drill } from '../../drill.js';
import type { Site } from '../../site.js';
import { connectClient, expectAtEnd } from '../../workflow-runs.js';

const service = new URL('../../services/looping-approval.ts', import.meta.url);
const HEADING = 'Stop an endless loop';
const TAKEOVERS_UNTIL_BLOCKED = 3;

async function startLoop(site: Site, loop: 'after-step' | 'after-timer'): Promise<void> {
  await site.startWorker();
  const workflows = await connectClient(site, ['approval']);
  const send = (id: string) => workflows.start('approval', { id, input: 'nowhere' });
  site.keepBusy({ send, effects: ['charge', 'approve'], everyMs: 3_000 });
  await workflows.start('approval', { id: 'A-1', input: loop });
}

/** Waits until a worker freezes, and kills it as a liveness probe does. @returns false if the run was blocked instead */
async function killFrozenWorker(site: Site): Promise<boolean> {
  const mark = join(site.folder, 'frozen');
  const isBlocked = async () => (await site.statusOf('approval', 'A-1')) === 'blocked';
  await site.until('a freeze or a block', async () => existsSync(mark) || (await isBlocked()));
  if (!existsSync(mark)) return false;
  await site.stopWorkers('SIGKILL');
  rmSync(mark);
  return true;
}

export const loopAfterTimer: Drill = {
  title: 'a loop after a timer is blocked, and its run finishes once after the fix',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    const resume = section.block(0);
    await startLoop(site, 'after-timer');
    while (await killFrozenWorker(site)) {
      assert(site.workers.length <= TAKEOVERS_UNTIL_BLOCKED + 1, 'the run was not blocked');
      site.spawnWorker();
    }

    await site.paste(resume, { mayFail: true });
    await site.until('a worker that the early resume has frozen', () => existsSync(join(site.folder, 'frozen')));
    await killFrozenWorker(site);
    section.requireWarning('each try costs one more worker', resume);

    await site.deploy('fixed');
    await site.pasteTwice(resume, { mayFail: true });
    await expectAtEnd(site, 'approval', { 'A-1': ['charge', 'approve'] });
  },
};

export const loopAfterStep: Drill = {
  title: 'a loop directly after a step repeats that step until the run is paused',
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    await startLoop(site, 'after-step');
    await killFrozenWorker(site);
    site.spawnWorker();
    await killFrozenWorker(site);
    await site.expectEffects({ 'A-1': ['charge', 'charge'] });

    if (section.says(/directly after a step.*Pause the run/)) {
      const pause = site.section('Pause workflows while you fix a bug').block(0);
      await site.pasteTwice(pause, { names: { ingest: 'approval A-1' }, mayFail: true });
      const worker = await site.startWorker();
      const leaseEndMs = Date.now() + 8_000;
      await site.until("the end of the frozen worker's lease", () => Date.now() > leaseEndMs);
      assert(worker.isRunning);
    } else {
      // The reader waits for the block that the section promises.
      while (site.workers.length <= TAKEOVERS_UNTIL_BLOCKED) {
        site.spawnWorker();
        await killFrozenWorker(site);
      }
    }
    await site.expectEffects({ 'A-1': ['charge', 'charge'] });

    await site.deploy('fixed');
    const [resume] = await site.paste(section.block(0), { mayFail: true });
    assert.match(resume!.output, /is paused.*use "unpause"/);
    await site.run('pulsework workflows unpause approval A-1');
    await expectAtEnd(site, 'approval', { 'A-1': ['charge', 'charge', 'charge', 'approve'] });
    section.requireWarning('the step runs again at each takeover, and once more after the fix');
  },
};
