// Shows how errors map to outcomes, how retries are scheduled, and which properties a dead letter carries.
import {
  bytesCodec,
  consoleLogger,
  deadLetterTopicName,
  explain,
  success,
  topic,
  type Delivery,
  type SettlementReport,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { defineConfig, startApplication } from 'pulsework/operations';
import { startFailed, topics, transport } from '../broker.js';
import { Attempts } from './attempts.js';
import { Billing, Mailing, mails, payments } from './services.js';

/** Placeholders for property values that differ between runs. */
const VARYING: Readonly<Record<string, string>> = {
  ORIGIN_MESSAGE_ID: 'assigned by the broker',
  REAL_TOPIC: 'the full name of the topic',
  'pulsework-first-failure-time': 'a time',
  'pulsework-first-publish-time': 'a time',
  'pulsework-last-failure-time': 'a time',
  'pulsework-host': 'the name of this machine',
  'pulsework-process-id': 'the process id',
  'pulsework-stack': 'contains local paths',
  'pulsework-version': 'changes with each release',
};

const deadLetters: Delivery[] = [];

@Handler({ subscription: 'dead-letter-desk' })
class DeadLetterDesk {
  @Subscribe([
    topic(deadLetterTopicName(payments.name, 'billing'), { codec: bytesCodec }),
    topic(deadLetterTopicName(mails.name, 'mailing'), { codec: bytesCodec }),
  ])
  keep(letter: Delivery) {
    deadLetters.push(letter);
    return success();
  }
}

// `explain` needs no broker. Without the `topics` option it prints the topic names used in the code.
console.log(`${explain([Mailing]).text}\n`);

const attempts = new Attempts();
const config = defineConfig({
  topics,
  handlers: [Billing, Mailing, DeadLetterDesk],
  plugins: [attempts],
  logger: consoleLogger({ level: 'silent' }),
});
const { runtime } = await startApplication(config, transport).catch(startFailed);
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void runtime.drain());

const payment = runtime.publisher(payments);
await payment.publish({ card: '4111111111111111', amountCents: 4_200 }, { key: 'payment 1, fine' });
await payment.publish({ card: '4111111111111111', amountCents: 250_000 }, { key: 'payment 2, card locked' });
await payment.publish({ card: '4000000000000002', amountCents: 990 }, { key: 'payment 3, card declined' });
await runtime
  .publisher(mails)
  .publish(
    { to: 'zoe@example.org', subject: 'Ihre Bestellung, Zoë' },
    { key: 'mail 1', properties: { tenant: 'acme' } },
  );

const MESSAGES = 4;
const DEAD_LETTERS = 2;
await Promise.race([attempts.untilEnded(MESSAGES + DEAD_LETTERS), runtime.closed]);
await runtime.drain();

for (const [key, reports] of attempts.journeys('Billing.charge', 'Mailing.send')) {
  console.log(`${key}:`);
  for (const report of reports) console.log(`  ${attemptLine(report)}`);
}
console.log(`\nretries that started early: ${attempts.early}`);

const letter = deadLetters.find(({ key }) => key === 'mail 1');
if (attempts.early > 0 || letter === undefined || deadLetters.length !== DEAD_LETTERS) process.exitCode = 1;
console.log(`\nproperties of the dead letter of ${letter?.key ?? '(none)'}:`);
for (const [name, value] of Object.entries(letter?.properties ?? {}).sort(([a], [b]) => a.localeCompare(b, 'en'))) {
  console.log(`  ${name}: ${VARYING[name] === undefined ? value : `(${VARYING[name]})`}`);
}

const declined = deadLetters.find(({ properties }) => properties['pulsework-cause'] === 'poison');
console.log(`\nreason on the other dead letter: ${declined?.properties['pulsework-reason'] ?? 'none'}`);

function attemptLine({ attempt, outcome, settlement, delayMs, cause }: SettlementReport): string {
  const words = `attempt ${attempt}  ${outcome.padEnd(11)}`;
  if (settlement === 'redeliver') return `${words}  again after ${delayMs ?? 0} ms`;
  return cause === undefined ? `${words}  acknowledged` : `${words}  dead letter: ${cause}`;
}
