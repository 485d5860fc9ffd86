// Signals for a wait that has lost a race.
import { minutes } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { cancel, ignore, play, signal, type Code } from '../../support/workflow/timed-run.js';

it('the worker warns once of signals whose wait has lost a race', async () => {
  const run: Code = async (flow, { work }) => {
    await Promise.race([flow.signal('reply'), flow.sleep('remind', minutes(1))]);
    await work('escalate', minutes(3));
  };
  const { at, logged } = await play(run, { 2: signal('reply'), 3: signal('reply') });
  await at(5);

  expect(logged('signal stays buffered')).toMatchObject([{ signal: 'reply' }]);
});

describe('a signal wait that has lost a race in minute 1', () => {
  async function loseRace(flow: ExtendedFlow) {
    const reply = flow.signal('reply');
    await flow.race({ reply, late: flow.sleep('remind', minutes(1)) });
    return { reply };
  }
  const cleanUp: Code = async (flow, { work }) => {
    const { reply } = await loseRace(flow);
    await work('ship', minutes(2));
    await flow.scope('recall', async () => work(`got ${String(await reply)}`), { onCancel: 'finish' });
  };
  const decline = (flow: ExtendedFlow) => flow.sleep('check', minutes(2)).then(() => Promise.reject(new Error('no')));

  it.each<[string, Code, object, string]>([
    ['a cancellation', cleanUp, { 2: cancel }, 'cancelled'],
    ['the failure of another branch', (flow, tools) => flow.all([cleanUp(flow, tools), decline(flow)]), {}, 'failed'],
  ])('receives its signal in a cleanup scope after %s', async (_, run, agenda, status) => {
    const { endingAt, notes } = await play(run, { ...agenda, 5: signal('reply') });

    expect([await endingAt(6), notes]).toEqual([`${status} in minute 5`, ['ship', 'got reply']]);
  });

  it('leaves the signal to other code if only a scope that has failed awaits it again', async () => {
    const run: Code = async (flow) => {
      const later = flow.sleep('later', minutes(2));
      const ask = async () => {
        const { reply } = await loseRace(flow);
        void later.then(async () => await reply).catch(ignore);
        throw new Error('no reply');
      };
      await flow.scope('ask', ask).catch(ignore);
      await flow.sleep('think', minutes(2));
      return flow.signal('reply');
    };
    const { describeAt } = await play(run, { 4: signal('reply') });

    expect(await describeAt(5)).toMatchObject({ status: 'completed', result: 'reply' });
  });
});
