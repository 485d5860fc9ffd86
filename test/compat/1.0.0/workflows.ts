// The workflows of `service.ts` that use the features of release 1a0a6bcc. Do not adapt them to later releases.
import { hours, poison } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { ran, writing } from '../0.1.0/workflows.js';

const helper = defineWorkflow({
  name: 'helper',
  version: 1,
  input: z.string(),
  idReuse: 'after-end',
  run: async (flow, input) => `${input} ${String(await flow.signal('go'))}`,
});

const hold = (flow: ExtendedFlow) =>
  flow.step('hold', () => ran(`hold ${flow.id}`), { compensate: () => void ran(`undo hold ${flow.id}`) });

/** The input selects the point at which the workflow is waiting when the first process dies. */
export const trip = defineWorkflow({
  name: 'trip',
  version: 1,
  input: z.string(),
  async run(flow, kind): Promise<string> {
    const drawn = () => `${flow.uuid()} ${flow.random()}`;
    const first = drawn();
    if ((await flow.step('draw', () => first)) !== first) return 'the random values changed in the replay';
    if (kind === 'scoped') {
      const booking = () => hold(flow).then(() => flow.signal('never'));
      return flow
        .scope('booking', booking, { timeoutMs: hours(1) })
        .then(String, (error: unknown) => (error as { code: string }).code);
    }
    if (kind === 'detached') {
      const child = await flow.startChild(helper, 'detached');
      await flow.sleep('wait', hours(1));
      await child.signal('go', 'done');
      return child.result();
    }
    if (kind === 'handling') {
      const notes: unknown[] = [];
      flow.onSignal('note/added', (note) => void notes.push(note));
      await flow.signal('go');
      await flow.handlersFinished();
      return notes.join();
    }
    const deposits = [await flow.signal('deposit')];
    await flow.step('notify', () => (writing ? poison('closed') : ran(`notify ${flow.id}`)));
    deposits.push(await flow.signal('deposit'));
    return deposits.join();
  },
});

export const expiring = defineWorkflow({
  name: 'expiring',
  version: 1,
  input: z.null(),
  timeoutMs: hours(1),
  run: (flow) => hold(flow).then(() => flow.signal('never')),
});

/** Each run takes one item, and a second item that it leaves unread begins the next run. */
export const digest = defineWorkflow({
  name: 'digest',
  version: 1,
  input: z.null(),
  idReuse: 'after-end',
  async run(flow) {
    const item = String(await flow.signal('item'));
    if (item === 'b') await flow.sleep('collect', hours(1));
    return flow.step('send', () => ran(`digest ${item}`));
  },
});

export const secret = defineWorkflow({
  name: 'secret',
  version: 1,
  input: z.string(),
  async run(flow, input) {
    const token = await flow.step('token', () => ran(`token ${input}`));
    await flow.sleep('wait', hours(1));
    return `${token} ${String(await flow.signal('go'))}`;
  },
});

export const definitions = [helper, trip, expiring, digest];
