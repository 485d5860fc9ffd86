// Per-key ordering under failure. One account fails temporarily and one fails permanently, while the others continue.
import { consoleLogger, type SettlementReport } from 'pulsework';
import { defineConfig, startApplication } from 'pulsework/operations';
import { startFailed, topics, transport } from '../broker.js';
import { Ledger, bookings } from './services.js';

const ACCOUNTS = ['alice', 'bob', 'carol', 'dave'];
const EACH = 3;

const ledger = new Ledger();
const settled: SettlementReport[] = [];
let onSettled: () => void = () => undefined;

const config = defineConfig({
  topics,
  handlers: [Ledger],
  resolve: () => ledger,
  logger: consoleLogger({ level: 'silent' }),
  plugins: [
    {
      name: 'watch',
      onSettled: (report) => {
        settled.push(report);
        onSettled();
      },
    },
  ],
});
const { runtime } = await startApplication(config, transport).catch(startFailed);
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void runtime.drain());

const publisher = runtime.publisher(bookings);
for (let number = 1; number <= EACH; number++) {
  for (const account of ACCOUNTS) {
    const toAccount = account === 'carol' && number === 2 ? 'nowhere' : 'savings';
    await publisher.publish({ account, number, toAccount }, { key: account });
  }
}

/** Rechecks the condition after each settlement until it holds. */
async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await Promise.race([new Promise<void>((resolve) => (onSettled = resolve)), runtime.closed]);
}

const subscription = runtime.subscription('ledger', bookings.name);
const failedRuns = () => settled.filter(({ key, outcome }) => key === 'bob' && outcome === 'retry-after').length;
await until(
  () => ledger.booked.length === 7 && settled.some(({ outcome }) => outcome === 'poison') && failedRuns() > 1,
);
console.log(`booked while bob's account is locked: ${ledger.booked.toSorted().join(', ')}`);

ledger.locked.delete('bob');
await until(() => ledger.booked.includes('bob 3'));
for (const { key, cause, reason } of subscription.blockedKeys()) {
  console.log(`${String(key)} is blocked: ${cause}, ${reason}`);
}

// An operator skips the booking. It is dead-lettered, and the account continues.
subscription.skip('carol');
await until(() => ledger.booked.includes('carol 3'));
await runtime.drain();

for (const account of ACCOUNTS) console.log(`${account}: ${numbersOf(account).join(', ')}`);
console.log(`dead letters: ${settled.filter(({ settlement }) => settlement === 'dead-letter').length}`);
const inOrder = ACCOUNTS.every((account) => numbersOf(account).every((number, i, all) => number > (all[i - 1] ?? 0)));
console.log(`every account in order: ${inOrder ? 'yes' : 'no'}`);
if (!inOrder) process.exitCode = 1;

function numbersOf(account: string): readonly number[] {
  const own = ledger.booked.filter((entry) => entry.startsWith(`${account} `));
  return own.map((entry) => Number(entry.split(' ')[1]));
}
