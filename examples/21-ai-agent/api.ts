// The HTTP routes: start a chat, send its tokens as server-sent events, and take an approval.
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { json, text } from 'node:stream/consumers';
import { PulseworkError } from 'pulsework';
import type { WorkflowClient } from 'pulsework/workflow';
import { support } from './agent.js';

const EVENT_HEADERS = {
  'content-type': 'text/event-stream',
  // Without these, compression middleware and nginx hold the events back.
  'cache-control': 'no-store, no-transform',
  'x-accel-buffering': 'no',
};

/** A real service must also check, in its own records, that the chat exists and that the user may open it. */
export async function serveChats(workflows: WorkflowClient): Promise<Server> {
  const server = createServer((request, response) => {
    route(workflows, request, response).catch((error: unknown) => {
      const code = error instanceof PulseworkError ? error.code : undefined;
      const isInvalid = error instanceof SyntaxError || code === 'WORKFLOW_VALUE_INVALID';
      if (!response.headersSent) response.writeHead(isInvalid ? 400 : 503).end();
      // A stream that ends without its last event makes the browser reconnect.
      else response.end(code === 'WORKFLOW_NOT_FOUND' ? 'event: gone\ndata:\n\n' : '');
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return server;
}

async function route(workflows: WorkflowClient, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const [, resource, id = ''] = request.url?.split('/') ?? [];
  const action = `${request.method} ${resource}`;
  if (action === 'PUT chats') {
    await workflows.start(support, { id, input: await text(request) });
    response.writeHead(202).end();
  } else if (action === 'POST approvals') {
    const outcome = await workflows.resolve(id, await json(request));
    response.writeHead(outcome === 'gone' ? 410 : 200).end(outcome);
  } else if (action === 'GET chats') {
    // The reader waits for the chat. A start from a database outage reaches the store later.
    await sendTokens(workflows, id, request.headers['last-event-id']?.toString(), response);
  } else response.writeHead(404).end();
}

async function sendTokens(workflows: WorkflowClient, id: string, after: string | undefined, response: ServerResponse) {
  const closed = new AbortController();
  const { signal } = closed;
  response.on('close', () => closed.abort());
  response.writeHead(200, EVENT_HEADERS).flushHeaders();
  for await (const { cursor, ...event } of workflows.handle(support, id).stream('tokens', { after, signal })) {
    if (!response.write(`id: ${cursor}\ndata: ${JSON.stringify(event)}\n\n`)) await once(response, 'drain', { signal });
  }
  const run = await workflows.handle(support, id).describe();
  // A run that an operator has just retried has no end, so the browser reconnects.
  response.end(run?.endedMs === undefined ? '' : `event: end\ndata: ${run.status}\n\n`);
}
