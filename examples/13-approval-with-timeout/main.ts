// Four expenses: one is approved, one is rejected, one is escalated and one times out. The timeouts are shortened from
// days to under a second.
import { consoleLogger } from 'pulsework';
import { defineConfig, startApplication } from 'pulsework/operations';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { startFailed, topics, transport } from '../broker.js';
import { expenseApproval, type Expense } from './approval.js';

const REMIND_AFTER_MS = 750;

const EXPENSES: readonly Expense[] = [
  { id: 'E-1', amount: 40 },
  { id: 'E-2', amount: 900 },
  { id: 'E-3', amount: 75 },
  { id: 'E-4', amount: 12 },
];

/** Scripted decisions. Other approvers never answer. */
const ANSWERS: Readonly<Record<string, { readonly who: string; readonly approved: boolean }>> = {
  'E-1': { who: 'manager', approved: true },
  'E-2': { who: 'manager', approved: false },
  'E-3': { who: 'director', approved: true },
};

const log: string[] = [];
let reminders = 0;
const approval = expenseApproval(
  {
    hold: async ({ id, amount }) => void log.push(`${id}: ${amount} held`),
    release: async ({ id, amount }) => void log.push(`${id}: ${amount} released`),
    payOut: async ({ id, amount }) => void log.push(`${id}: ${amount} paid out`),
    reclaim: async ({ id, amount }) => void log.push(`${id}: ${amount} reclaimed`),
    async ask(who, { id }) {
      log.push(`${id}: ${who} asked`);
      const answer = ANSWERS[id];
      // In a real application, a web request would send this signal.
      if (answer?.who === who) {
        await workflows.signal(approval, id, 'decision', { by: who, approved: answer.approved }, { eventId: who });
      }
    },
    async remind(_who, { id }) {
      if (id === 'E-4') reminders += 1;
    },
  },
  REMIND_AFTER_MS,
);

// The in-memory store loses its workflows on exit. Use SQLite or PostgreSQL in production.
const store = memoryWorkflowStore();
const config = defineConfig({
  topics,
  workflows: { store, definitions: [approval] },
  logger: consoleLogger({ level: 'silent' }),
});
const application = await startApplication(config, transport).catch(startFailed);
const { runtime } = application;
const workflows = application.workflows!;
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void runtime.drain());

const ends = await Promise.all(
  EXPENSES.map(async (expense) => {
    const handle = await workflows.start(approval, { id: expense.id, input: expense });
    return handle.result().then(
      ({ by }) => `approved by ${by}`,
      (error: unknown) => (error as Error).message,
    );
  }),
);

for (const [i, { id }] of EXPENSES.entries()) {
  for (const line of log.filter((each) => each.startsWith(id))) console.log(line);
  console.log(`${id}: ${ends[i]}`);
}
console.log(`reminders for E-4: ${reminders}`);
await runtime.drain();
