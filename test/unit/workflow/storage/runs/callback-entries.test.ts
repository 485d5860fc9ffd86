// Which entries of a history show that a callback token belongs to the run.
import { expect, it } from 'vitest';
import type { KeptTurn } from '../../../../../src/core/formats/workflow-journal.js';
import { answerNameOf } from '../../../../../src/workflow/events/callback-tokens.js';
import { answerNamesIn } from '../../../../../src/workflow/storage/runs/callback-entries.js';
import { EMPTY_RELEASED_PLAN } from '../../../../../src/workflow/old-formats/released-turns.js';
import { completed, marker } from '../../../../support/workflow/built-runs.js';
import { define } from '../../../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../../../support/workflow/one-worker.js';

it('a retry knows the token in a result that it has kept, and takes no other value for a token', async () => {
  const { start } = await oneWorker([define('job', async (flow) => (await flow.callback('reply')).token)]);
  const token = String(await (await start('job', 'a')).result());
  const kept = [token, 'a plain string', 7].map((value, key) => ({
    key,
    commands: [],
    result: completed(0, { value }),
  }));
  const turns: KeptTurn[] = [{ key: -1, commands: [] }, ...kept];
  const plan = { ...EMPTY_RELEASED_PLAN, turns, certain: 1, nextPlace: 9, seeds: [] };

  expect(answerNamesIn(marker({ note: { kind: 'origin', id: 'a', run: 1, ...plan } }))).toEqual([answerNameOf(token)]);
});
