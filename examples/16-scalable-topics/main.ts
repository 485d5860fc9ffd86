// A handler keeps each account's payments in order on a scalable topic, whose segments can split and merge at any time.
import { consoleLogger, retryAfter, success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { defineConfig, startApplication } from 'pulsework/operations';
import { z } from 'zod';
import { startFailed, topics, transport } from '../broker.js';

const ACCOUNTS = ['alice', 'bob', 'carol'];
const NUMBERS = [1, 2, 3, 4];

const Payment = z.object({ account: z.string(), number: z.int() });
// Only the name differs from a classic topic.
const payments = topic('topic://public/default/payments', { payload: Payment });

const booked: z.infer<typeof Payment>[] = [];
let finish: () => void;
const finished = new Promise<void>((resolve) => (finish = resolve));

@Handler({ subscription: 'ledger' })
class Ledger {
  @Subscribe(payments, { type: 'key-shared', ordering: 'key' })
  book({ payload, attempt }: Delivery<z.infer<typeof Payment>>): Outcome {
    if (payload.number === 2 && attempt === 1) return retryAfter(100, 'the account is locked');
    if (booked.push(payload) === ACCOUNTS.length * NUMBERS.length) finish();
    return success();
  }
}

const logger = consoleLogger({ level: 'error' });
const config = defineConfig({ topics, handlers: [Ledger], logger });
const { runtime } = await startApplication(config, transport).catch(startFailed);

for (const number of NUMBERS) {
  for (const account of ACCOUNTS) await runtime.publisher(payments).publish({ account, number }, { key: account });
}
await finished;
await runtime.drain();

for (const account of ACCOUNTS) {
  const numbers = booked.filter((payment) => payment.account === account).map(({ number }) => number);
  console.log(`${account}: ${numbers.join(', ')}`);
}
