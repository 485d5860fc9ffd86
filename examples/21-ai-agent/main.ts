// One chat over HTTP. The model fails in the middle of a sentence, the browser reconnects, and a person approves a refund.
import type { AddressInfo } from 'node:net';
import { consoleLogger } from 'pulsework';
import { startApplication } from 'pulsework/operations';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { startFailed, topics, transport } from '../broker.js';
import { supportAgent } from './agent.js';
import { serveChats } from './api.js';
import { ChatView } from './chat-view.js';
import { scriptedModel } from './scripted-model.js';

let hasFailed = false;
let onApprovalRequest: (token: string) => void;
const approvalToken = new Promise<string>((resolve) => (onApprovalRequest = resolve));

const agent = supportAgent({
  model: scriptedModel((word) => {
    if (hasFailed || word !== 'colleague ') return word;
    hasFailed = true;
    console.log('the model fails in the middle of a sentence');
    throw new Error('overloaded');
  }),
  async findOrder(orderId) {
    console.log(`tool: find order ${orderId}`);
    return { item: 'lamp', cents: 4200 };
  },
  askForApproval: async (_refund, token) => onApprovalRequest(token),
  refund: async ({ cents }) => console.log(`tool: refund ${cents} cents`),
});

const config = {
  topics,
  logger: consoleLogger({ level: 'silent' }),
  workflows: { store: memoryWorkflowStore(), definitions: [agent] },
};
const { runtime, workflows } = await startApplication(config, transport).catch(startFailed);
if (workflows === undefined) throw new Error('the config has no workflows');
const server = await serveChats(workflows);
const api = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

await fetch(`${api}/chats/chat-1`, { method: 'PUT', body: 'My lamp from order A-1 arrived broken.' });
const view = new ChatView();
await view.connect(`${api}/chats/chat-1`, 3);

const token = await approvalToken;
console.log(`the browser lost its connection at: ${view.text.trim()}`);
console.log('a colleague approves the refund');
await fetch(`${api}/approvals/${token}`, { method: 'POST', body: '{"approved":true}' });
await view.connect(`${api}/chats/chat-1`);
console.log(`the browser shows: ${view.text}`);

server.close();
server.closeAllConnections();
await runtime.drain();
