// The event routes of the stream guide and of example 21, between a real nginx and Chromium.
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { compileFunction } from 'node:vm';
import { transform } from 'esbuild';
import { PulseworkError, Runtime, consoleLogger, poison } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow, memoryWorkflowStore, type WorkflowClient } from 'pulsework/workflow';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { support } from '../../examples/21-ai-agent/agent.js';
import { serveChats } from '../../examples/21-ai-agent/api.js';
import { documentSamples, sectionOf } from '../architecture/markdown.js';
import { NO_CHROMIUM, launchChromium } from '../support/chromium.js';
import { NO_NGINX, startNginx } from '../support/servers/nginx.js';
import { gate } from '../support/workflow/fleet-tools.js';

type Route = (id: string, request: IncomingMessage, response: ServerResponse) => Promise<unknown>;

const browser = await launchChromium();
afterAll(() => browser?.close());

async function serveGuideRoute(client: WorkflowClient): Promise<Server> {
  const sample = documentSamples().find(({ name }) => name.endsWith('/send-tokens.ts'))!;
  const { code } = await transform(sample.text, { loader: 'ts', format: 'cjs' });
  const module = { exports: {} as { sendTokens: Route } };
  const imports = { once, PulseworkError, Answer: support };
  Reflect.apply(compileFunction(code, ['module', 'require', 'client']), undefined, [module, () => imports, client]);
  const server = createServer((request, response) => {
    if (request.url === '/chats/chat-1') void module.exports.sendTokens('chat-1', request, response);
    else response.writeHead(404).end();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return server;
}

it.for([
  ["the guide's route", 'completed', serveGuideRoute],
  ["the guide's route", 'failed', serveGuideRoute],
  ["the example's route", 'completed', serveChats],
] as const)(
  '%s delivers 20 tokens live through nginx, and the page shows that the run has %s',
  async ([, status, serve], context) => {
    if (browser === undefined) return context.skip(NO_CHROMIUM);
    const shown = Array.from({ length: 20 }, gate);
    const agent = defineWorkflow({
      ...support,
      run: (flow) =>
        flow.step('answer', async (step) => {
          for (const { opened } of shown) await step.write('tokens', 'a').then(() => opened);
          return status === 'failed' ? poison('cut off') : undefined;
        }),
    });
    const runtime = await Runtime.start({
      transport: embedded(),
      handlers: [],
      logger: consoleLogger({ level: 'silent' }),
    });
    onTestFinished(async () => {
      await runtime.close();
    });
    const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [agent] });
    const server = await serve(workflows);
    onTestFinished(() => server.close().closeAllConnections());
    const url = await startNginx((server.address() as AddressInfo).port);
    if (url === undefined) return context.skip(NO_NGINX);

    await workflows.start(agent, { id: 'chat-1', input: 'Why?' });
    const script = /```js\n(.*?)```/s.exec(
      sectionOf('docs/guides/workflows/workflow-streams.md', 'Show the tokens in a browser'),
    )?.[1];
    const page = await browser.newPage();
    onTestFinished(() => page.close());
    const body = `<p id="answer"></p><script>${script}</script>`;
    await page.route(`${url}/`, (route) => route.fulfill({ contentType: 'text/html', body }));
    await page.goto(url);
    for (const [index, { open }] of shown.entries()) {
      await expect.poll(() => page.textContent('#answer'), { timeout: 30_000, interval: 20 }).toHaveLength(index + 1);
      open();
    }
    await page.waitForFunction('events.readyState === EventSource.CLOSED');
    expect(await page.textContent('#answer')).toBe(
      status === 'failed' ? 'Sorry, something went wrong.' : 'a'.repeat(20),
    );
  },
);
