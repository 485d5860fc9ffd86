// The recipes of docs/guides/workflows/workflow-streams.md on three workers.
import { aesGcmCodec, days, hours, minutes, poison, seconds } from 'pulsework';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { defineWorkflow, workflowContract, type ExtendedFlow, type WorkflowClient } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { readEvents, shownChunks, valuesAndResets } from '../../support/workflow/stream-tools.js';
import { EVENTS, crashAll } from '../support/events.js';
import { running, startFleet } from '../support/story.js';

const contract = workflowContract({ name: 'answer', version: 1, input: z.null(), streams: { tokens: z.string() } });
const words = (part: string) => [1, 2, 3, 4].map((n) => `${part}${n}`);
const TEXT = ['<', ...words('a'), '|', ...words('b'), '>'];

interface Behaviour {
  /** The step that fails permanently after two tokens, for as long as it is set. */
  failsIn?: string | undefined;
  /** Each attempt of a step. */
  readonly calls?: string[];
}

/** Writes a token every second, between chunks of the workflow code. */
function release(behaviour: Behaviour = {}, options = {}) {
  return ({ clock }: FleetProcess) => {
    const generate = (flow: ExtendedFlow<typeof contract>, part: string) =>
      flow.step(part, async (step) => {
        behaviour.calls?.push(part);
        for (const [index, word] of words(part).entries()) {
          if (behaviour.failsIn === part && index === 2) return poison('the model refused');
          await new Promise<void>((resolve) => clock.setTimer(seconds(1), resolve));
          step.signal.throwIfAborted();
          await step.write('tokens', word);
        }
        return undefined;
      });
    const answer = defineWorkflow({
      ...contract,
      async run(flow) {
        flow.write('tokens', '<');
        await generate(flow, 'a');
        flow.write('tokens', '|');
        await generate(flow, 'b');
        flow.write('tokens', '>');
      },
    });
    return { ...running(answer), ...options };
  };
}

/** Starts the workflow from an API process, and reads until the second step has written a token. */
async function startReading(fleet: TestFleet) {
  const client = await fleet.connectClient([contract]);
  const handle = await client.start(contract, { id: 'chat', input: null });
  const reader = handle.stream('tokens');
  const seen = await readEvents(reader, TEXT.indexOf('b1') + 1);
  return { client, handle, reader, seen, after: seen.at(-1)?.cursor };
}

const readAll = (client: WorkflowClient, id = 'chat', after?: string) =>
  readEvents(client.handle(contract, id).stream('tokens', { after }));

it.each(EVENTS)('a connected, a reconnected and a late reader show the exact text through %s', async (_, event) => {
  const calls: string[] = [];
  const fleet = await startFleet(release({ calls }));
  const { client, reader, seen, after } = await startReading(fleet);
  await event(fleet);
  const rest = await readEvents(reader);
  expect(shownChunks([...seen, ...rest])).toEqual(TEXT);
  expect(await readAll(client, 'chat', after)).toEqual(rest);
  expect(await readAll(client)).toEqual([...seen, ...rest]);
  expect(calls.filter((part) => part === 'a')).toHaveLength(1);
});

it('a crash resets only the step that was running', async () => {
  const fleet = await startFleet(release());
  const { reader } = await startReading(fleet);
  await crashAll(fleet);
  expect(valuesAndResets(await readEvents(reader))).toEqual(['reset', ...words('b'), '>']);
});

it('a reader that reconnects after every event receives each event once', async () => {
  const fleet = await startFleet(release());
  const { handle, seen } = await startReading(fleet);
  for (let count = 0; count < seen.length;) {
    count = seen.length;
    for await (const event of handle.stream('tokens', { after: seen.at(-1)?.cursor })) {
      seen.push(event);
      break;
    }
  }
  expect(valuesAndResets(seen)).toEqual(TEXT);
});

it('a waiting reader outlasts a database outage, and logs it once', async () => {
  const fleet = await startFleet(release());
  const { reader, seen } = await startReading(fleet);
  fleet.clock.setTimer(minutes(1), fleet.isolateDatabase());
  expect(shownChunks([...seen, ...(await readEvents(reader))])).toEqual(TEXT);
  expect(fleet.logs.filter(({ message }) => message.startsWith('stream() cannot read'))).toHaveLength(1);
});

it.each(['cancel', 'terminate'] as const)('%s ends the stream, and the text so far stays', async (stop) => {
  const fleet = await startFleet(release());
  const { handle, reader, seen } = await startReading(fleet);
  await handle[stop]();
  await handle[stop]();
  expect(valuesAndResets([...seen, ...(await readEvents(reader))])).toEqual(TEXT.slice(0, seen.length));
});

it('a pause lets the running step stream, and the workflow code writes once after the resume', async () => {
  const fleet = await startFleet(release());
  const { client, reader } = await startReading(fleet);
  await client.pause(contract, 'chat');
  expect(valuesAndResets(await readEvents(reader, 3))).toEqual(['b2', 'b3', 'b4']);
  await fleet.restart();
  await client.unpause(contract, 'chat');
  expect(valuesAndResets(await readEvents(reader))).toEqual(['>']);
});

it.each([
  [undefined, ['a', 'b', 'b', 'b']],
  ['a', ['a', 'b', 'a', 'b', 'a', 'b']],
])('after two retries from %s, the reader continues from its cursor to the exact text', async (from, expectedCalls) => {
  const behaviour = { failsIn: 'b' as string | undefined, calls: [] };
  const fleet = await startFleet(release(behaviour));
  const { client, handle, reader, seen } = await startReading(fleet);
  seen.push(...(await readEvents(reader)));
  await handle.retry({ from });
  seen.push(...(await readAll(client, 'chat', seen.at(-1)?.cursor)));
  expect(shownChunks(seen)).toEqual(TEXT.slice(0, TEXT.indexOf('b3')));
  behaviour.failsIn = undefined;
  await handle.retry({ from });
  seen.push(...(await readAll(client, 'chat', seen.at(-1)?.cursor)));
  expect([shownChunks(seen), behaviour.calls]).toEqual([TEXT, expectedCalls]);
});

it('a retry that is terminated before a worker runs it loses no text for the next retry', async () => {
  const behaviour: Behaviour = { failsIn: 'b' };
  const fleet = await startFleet(release(behaviour));
  const { client, handle, reader } = await startReading(fleet);
  await readEvents(reader);
  behaviour.failsIn = undefined;
  await fleet.scale(0);
  await handle.retry();
  await handle.terminate();
  await fleet.scale(3);
  await handle.retry();
  expect(shownChunks(await readAll(client))).toEqual(TEXT);
});

it('a fork has the whole text without the chunks of failed attempts, and leaves the original unchanged', async () => {
  const fleet = await startFleet(release());
  const { client, handle, reader, seen } = await startReading(fleet);
  await crashAll(fleet);
  seen.push(...(await readEvents(reader)));
  await handle.fork({ id: 'copy' });
  expect(valuesAndResets(await readAll(client, 'copy'))).toEqual(TEXT);
  expect(await readAll(client)).toEqual(seen);
});

it('a purge fails the waiting reader and the reconnecting one', async () => {
  const fleet = await startFleet(release());
  const { client, reader, after } = await startReading(fleet);
  await client.purge('answer', 'chat');
  await expect(readEvents(reader)).rejects.toMatchObject({ code: 'WORKFLOW_NOT_FOUND' });
  await expect(readAll(client, 'chat', after)).rejects.toMatchObject({ code: 'WORKFLOW_NOT_FOUND' });
});

it('after retention, a new workflow with the id has only its own chunks and rejects the old cursor', async () => {
  const fleet = await startFleet(release());
  const { client, after } = await startReading(fleet);
  await fleet.advanceBy(days(30) + hours(2));
  await client.start(contract, { id: 'chat', input: null });
  expect(valuesAndResets(await readAll(client))).toEqual(TEXT);
  await expect(readAll(client, 'chat', after)).rejects.toMatchObject({ code: 'WORKFLOW_NOT_FOUND' });
});

it('a reader shows the exact text through a rotation of the encryption key', async () => {
  const keys = Object.fromEntries([1, 2].map((byte) => [`k${byte}`, Buffer.alloc(32, byte).toString('base64')]));
  const withKey = (encryptWith: string) => release({}, { workflowCodec: aesGcmCodec({ keys, encryptWith }) });
  const fleet = await startFleet(withKey('k1'));
  const { reader, seen } = await startReading(fleet);
  await crashAll(fleet);
  await fleet.deploy(withKey('k2'));
  expect(shownChunks([...seen, ...(await readEvents(reader))])).toEqual(TEXT);
});

/** Echoes each signal until it receives `bye`. Without a schema, it has no stream. */
const echo = (schema?: z.ZodType<string, string>) =>
  defineWorkflow({
    name: 'answer',
    version: 1,
    input: z.null(),
    ...(schema && { streams: { tokens: schema } }),
    async run(flow) {
      for (;;) {
        const text = await flow.signal('say', { payload: z.string() });
        if (schema !== undefined) flow.write('tokens', text);
        if (text === 'bye') return undefined;
        if (text === 'again') return flow.continueAsNew(null);
      }
    },
  });

it.each([
  ['switches the stream on', undefined, z.string(), ['two', 'again', 'bye']],
  ['narrows the schema', z.string(), z.enum(['two', 'again', 'bye']), ['one', 'two', 'again', 'bye']],
  ['switches the stream off', z.string(), undefined, ['one']],
])('a replay writes nothing after a deploy that %s', async (_, before, after, expected) => {
  const fleet = await startFleet(running(echo(before)));
  const client = await fleet.connectClient([contract]);
  const handle = await client.start(contract, { id: 'chat', input: null });
  await handle.signal('say', 'one');
  await fleet.deploy(running(echo(after)));
  for (const text of ['two', 'again', 'bye']) {
    await handle.signal('say', text);
    await fleet.restart();
  }
  expect(valuesAndResets(await readAll(client))).toEqual(expected);
});

it('a cursor from before continueAsNew continues in the next run', async () => {
  const fleet = await startFleet(running(echo(z.string())));
  const client = await fleet.connectClient([contract]);
  const handle = await client.start(contract, { id: 'chat', input: null });
  for (const text of ['one', 'again', 'two', 'again', 'bye']) await handle.signal('say', text);
  const [first] = await readAll(client);
  expect(valuesAndResets(await readAll(client, 'chat', first?.cursor))).toEqual(['again', 'two', 'again', 'bye']);
});

it('a rollback to code without the stream still withdraws the chunks of an interrupted attempt', async () => {
  const fleet = await startFleet(release());
  const { reader, seen } = await startReading(fleet);
  const { streams: _streams, ...plain } = contract;
  const earlier = defineWorkflow({
    ...plain,
    async run(flow) {
      for (const part of ['a', 'b']) await flow.step(part, () => undefined);
    },
  });
  for (const worker of fleet.workers) worker.crash();
  await fleet.deploy(running(earlier));
  expect(shownChunks([...seen, ...(await readEvents(reader))])).toEqual(TEXT.slice(0, TEXT.indexOf('b1')));
});

it.each([
  ['replaces the run', 'replace', false, ['second', 'second done']],
  ['follows a cancellation', 'keep', true, ['second', 'second done']],
  ['joins the run', 'keep', false, ['first', 'first done']],
] as const)('the handle of a start that %s reads only its own run', async (_, ifRunning, cancels, text) => {
  const chat = workflowContract({ ...contract, input: z.string(), signals: { nudge: z.null() }, idReuse: 'after-end' });
  const fleet = await startFleet(({ sleep }) =>
    running(
      defineWorkflow({
        ...chat,
        async run(flow, question) {
          await flow.step('answer', ({ write }) => write('tokens', question), { compensate: () => sleep(seconds(3)) });
          await flow.sleep('think', seconds(10));
          flow.write('tokens', `${question} done`);
        },
      }),
    ),
  );
  const client = await fleet.connectClient([chat]);
  const ids = ['started', 'signalled'];
  for (const id of ids) await client.start(chat, { id, input: 'first' });
  await fleet.advanceBy(seconds(1));
  if (cancels) for (const id of ids) await client.handle(chat, id).cancel();
  const second = { input: 'second', ifRunning };
  const started = await client.start(chat, { ...second, id: 'started' });
  const signalled = await client.signalWithStart(chat, { ...second, id: 'signalled', signal: 'nudge', payload: null });
  const one = started.stream('tokens');
  const other = signalled.stream('tokens');
  const [firstOfOne, firstOfOther] = await Promise.all([readEvents(one, 1), readEvents(other, 1)]);
  expect(shownChunks([...firstOfOne, ...firstOfOther])).toEqual([text[0], text[0]]);
  expect(shownChunks([...firstOfOne, ...(await readEvents(one))])).toEqual(text);
});
