// Makes two bookings, and cancels the second with a message on a topic.
import assert from 'node:assert';
import { setTimeout as delay } from 'node:timers/promises';
import { consoleLogger, days } from 'pulsework';
import { defineConfig, startApplication } from 'pulsework/operations';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { startFailed, topics, transport } from '../broker.js';
import { Ledger, bookingWorkflows, cancellations } from './booking.js';
import { FakeAirline, FakeBank } from './providers.js';

const bank = new FakeBank();
const airline = new FakeAirline();
const ledger = new Ledger();
const { booking, ticket } = bookingWorkflows(bank, airline);

const config = defineConfig({
  topics,
  handlers: [ledger.handler],
  // The in-memory store loses its workflows on exit. Use SQLite or PostgreSQL in production.
  workflows: { store: memoryWorkflowStore(), definitions: [booking, ticket] },
  logger: consoleLogger({ level: 'silent' }),
});
const { runtime, workflows } = await startApplication(config, transport).catch(startFailed);
assert(workflows);
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void runtime.drain());

async function until(isMet: () => boolean): Promise<void> {
  while (!isMet()) await delay(20);
}

const first = await workflows.start(booking, { id: 'B-1', input: { passengers: ['Ada'], checkInAfterMs: 0 } });
console.log(`B-1 has seat ${(await first.result()).join(', ')}`);

const input = { passengers: ['Grace', 'Linus'], checkInAfterMs: days(20) };
const second = await workflows.start(booking, { id: 'B-2', input });
await until(() => airline.passengers.length === 3);
console.log(`on board: ${airline.passengers.join(', ')}`);

await runtime.publisher(cancellations).publish({ bookingId: 'B-2' });
await second.result().catch((error: unknown) => console.log(`B-2 ended with ${(error as { code: string }).code}`));
console.log(`on board: ${airline.passengers.join(', ')}`);

await until(() => ledger.entries.size === 3);
for (const id of [...ledger.entries.keys()].sort()) console.log(`${id}: ${ledger.entries.get(id)}`);
console.log(`the ledger sums to ${ledger.cents}, and the bank holds ${bank.cents}`);
await runtime.drain();
