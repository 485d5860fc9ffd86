// The agent of docs/guides/workflows/workflow-streams.md, with a model and a browser that do not follow the script.
import type { AddressInfo } from 'node:net';
import { APICallError } from 'ai';
import { MockLanguageModelV3 } from 'ai/test';
import { seconds } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
import { supportAgent } from '../../../examples/21-ai-agent/agent.js';
import { serveChats } from '../../../examples/21-ai-agent/api.js';
import { ChatView } from '../../../examples/21-ai-agent/chat-view.js';
import { readEvents, shownChunks } from '../../support/workflow/stream-tools.js';

const say = (delta: string) => [
  { type: 'text-start', id: 'text' },
  { type: 'text-delta', id: 'text', delta },
];
const finish = (unified: string) => ({
  type: 'finish',
  finishReason: { unified },
  usage: { inputTokens: {}, outputTokens: {} },
});
const reject = (statusCode: number) => ({
  type: 'error',
  error: new APICallError({ message: `status ${statusCode}`, url: '', requestBodyValues: {}, statusCode }),
});
const ANSWER = [...say('It is on its way.'), finish('stop')];

async function startChat(...replies: object[][]) {
  const model = new MockLanguageModelV3({
    doStream: async () => ({ stream: ReadableStream.from(replies.shift() as never[]) }),
  });
  const unused = () => Promise.reject(new Error('no tool may run'));
  const agent = supportAgent({ model, findOrder: unused, askForApproval: unused, refund: unused });
  const test = await testWorkflow(agent);
  onTestFinished(() => test.close());
  const handle = await test.start(agent, { id: 'chat', input: 'Where is my lamp?' });
  await test.advanceBy(seconds(10));
  return { test, handle };
}

it.each([
  ['is cut off', say('It is')],
  ['has the status 429', [reject(429)]],
  ['finishes with an error', [...say('It is'), finish('error')]],
  [
    'calls a tool with invalid input',
    [{ type: 'tool-call', toolCallId: 'a', toolName: 'refund', input: '{"orderId":1}' }, finish('tool-calls')],
  ],
])('the model is asked again if its reply %s', async (_, reply) => {
  const { handle } = await startChat(reply, ANSWER);
  expect(await handle.result()).toBe('It is on its way.');
  expect(shownChunks(await readEvents(handle.stream('tokens')))).toEqual(['It is on its way.']);
});

it.each([
  ['length', [...say('It is'), finish('length')]],
  ['content-filter', [...say('It is'), finish('content-filter')]],
  ['status 400', [reject(400)]],
])('the chat fails without a second call after %s, and the browser shows that', async (reason, reply) => {
  const { test, handle } = await startChat(reply, ANSWER);
  await expect(handle.result()).rejects.toThrow(reason);
  const server = await serveChats(test.workflows);
  onTestFinished(() => void server.close());
  const view = new ChatView();
  await view.connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}/chats/chat`);
  expect(view.text).toBe('Sorry, something went wrong.');
});

it('a browser whose last event no longer exists is told to stop reconnecting', async () => {
  const { test } = await startChat(ANSWER);
  const server = await serveChats(test.workflows);
  onTestFinished(() => void server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/chats/chat`;
  const response = await fetch(url, { headers: { 'last-event-id': '1-0-earlier' } });
  expect(await response.text()).toBe('event: gone\ndata:\n\n');
});
