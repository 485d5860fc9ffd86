// A small shop with live traffic, for trying the dashboard. It runs until Ctrl+C and keeps 30 minutes of data in memory.
import { Runtime, consoleLogger, minutes } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { Workflows, memoryWorkflowStore } from 'pulsework/workflow';
import { handlers } from './handlers.js';
import { runTraffic } from './traffic.js';
import { definitions } from './workflows.js';

const RETENTION_MS = minutes(30);

const stop = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => stop.abort());

const board = dashboard({ port: Number(process.env['PORT'] ?? 0) });
const runtime = await Runtime.start({
  transport: embedded({ options: { messageTtlMs: RETENTION_MS } }),
  handlers,
  status: true,
  plugins: [board],
  logger: consoleLogger({ level: 'silent' }), // The planned faults would flood the terminal
});
try {
  const store = memoryWorkflowStore();
  const workflows = await Workflows.start({ runtime, store, definitions, retentionMs: RETENTION_MS });
  console.log(`The shop is running. Press Ctrl+C to stop.\nDashboard: ${board.signInUrl}`);
  await runTraffic(runtime, workflows, stop.signal);
} finally {
  await runtime.drain();
}
