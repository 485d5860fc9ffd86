// What an operator sees of a run that is blocked because it crashes its workers.
import { seconds } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { expect, it } from 'vitest';
import { performAction } from '../../src/tools/operations/workflows/actions.js';
import { runCli } from '../support/fixtures/run-cli.js';
import { define } from '../support/workflow/fleet-tools.js';
import { supervisedFleet } from '../support/workflow/supervised-fleet.js';
import { expectFindings } from './rehearse/verdicts.js';

const TOKEN = 'a-token-for-this-test';
const REASON = "3 workers in a row crashed or froze while they ran the workflow's code; look for an endless loop";

async function withBlockedRun() {
  const supervised = await supervisedFleet(({ loop }) => [
    define('approval', async (flow) => {
      await flow.sleep('remind', seconds(1));
      await loop();
    }),
  ]);
  await supervised.api.start('approval', { id: 'a', input: null });
  await supervised.superviseUntilBlocked();
  return supervised;
}

it('workflows show prints the reason and the remedy', async () => {
  const { contracts, store } = await withBlockedRun();
  const config = { workflows: { store, definitions: contracts } };

  const { stdout } = await runCli(['workflows', 'show', 'approval', 'a'], { config });

  expect(stdout).toContain('blocked');
  expect(stdout).toContain(REASON);
});

it("an operator's cancellation says that it is tried now, and ends a run whose loop it avoids", async () => {
  const { api, fleet, supervise } = await withBlockedRun();

  const cancelling = performAction(api, { name: 'approval', id: 'a' }, { kind: 'cancel' });

  await expect(fleet.run(cancelling)).rejects.toThrow('one worker tries the cancellation now');
  await supervise(seconds(6));
  expect(await api.describe('approval', 'a')).toMatchObject({ status: 'cancelled' });
});

it('the dashboard shows the reason and the remedy', async () => {
  const { fleet, release } = await withBlockedRun();
  const board = dashboard({ port: 0, token: TOKEN });
  await fleet.startService((process) => ({ ...release(process), plugins: [board] }));
  const headers = { 'x-pulsework-token': TOKEN };

  const response = await fetch(new URL('api/workflows/show?name=approval&id=a', board.url), { headers });

  expect(await response.json()).toMatchObject({ status: 'blocked', detail: expect.stringContaining(REASON) });
});

it('a rehearsal does not claim that a release corrects the run', async () => {
  const { fleet, release } = await withBlockedRun();

  const { ok } = await expectFindings(fleet, release, [/^warning: 1 run of "approval".* crashed or froze workers/]);

  expect(ok).toBe(true);
});
