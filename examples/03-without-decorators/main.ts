// A plain function as a handler, with per-key ordering. An account's bookings are applied in order even during retries,
// while other accounts continue.
import {
  Runtime,
  consoleLogger,
  defineHandler,
  fixedBackoff,
  retry,
  success,
  topic,
  type Delivery,
  type Outcome,
} from 'pulsework';
import { z } from 'zod';
import { startFailed, topics, transport } from '../broker.js';

const Booking = z.object({ account: z.string(), step: z.int(), amountCents: z.int() });
type Booking = z.infer<typeof Booking>;

const bookings = topic('bookings', { payload: Booking });
const ACCOUNTS = ['Åsa', 'Bo', '陳', 'Dimitra'];
const STEPS = [1, 2, 3, 4];
const total = ACCOUNTS.length * STEPS.length;

/** Bookings in the order in which they were applied. */
const applied: Booking[] = [];
let onApplied: () => void = () => undefined;

const ofOthers = (list: readonly Booking[]): number => list.filter(({ account }) => account !== 'Bo').length;

/** Bo's second booking fails at least once, and keeps failing until the other accounts are finished. */
function apply({ payload: booking, attempt }: Delivery<Booking>): Outcome {
  const isLocked = attempt === 1 || ofOthers(applied) < total - STEPS.length;
  if (booking.account === 'Bo' && booking.step === 2 && isLocked) return retry('the row is locked');
  applied.push(booking);
  onApplied();
  return success();
}

const ledger = defineHandler({
  name: 'ledger',
  source: bookings,
  subscription: 'ledger',
  type: 'key-shared', // each key goes to one consumer at a time
  ordering: 'key', // one message per key at a time, in order, including retries
  concurrency: 8,
  redelivery: { maxDeliveries: 100, backoff: fixedBackoff(400) },
  handle: apply,
});

const runtime = await Runtime.start({
  transport, // the embedded broker, or the one at PULSAR_URL
  topics,
  handlers: [ledger],
  logger: consoleLogger({ level: 'warn' }),
}).catch(startFailed);
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void runtime.drain());

const allApplied = new Promise<void>((resolve) => {
  onApplied = () => {
    if (applied.length === total) resolve();
  };
});
const publisher = runtime.publisher(bookings);
for (const step of STEPS) {
  for (const account of ACCOUNTS) {
    await publisher.publish({ account, step, amountCents: step * 100 }, { key: account });
  }
}
await Promise.race([allApplied, runtime.closed]);
await runtime.drain();

for (const account of ACCOUNTS) {
  const steps = applied.filter((booking) => booking.account === account).map(({ step }) => step);
  console.log(`${account}: ${steps.join(', ')}`);
  if (steps.join() !== STEPS.join()) process.exitCode = 1;
}
const waited = applied.findIndex(({ account, step }) => account === 'Bo' && step === 2);
const others = ofOthers(applied.slice(0, waited));
console.log(`bookings of other accounts applied while Bo's second one waited: all ${others} of them`);
if (others !== total - STEPS.length) process.exitCode = 1;
