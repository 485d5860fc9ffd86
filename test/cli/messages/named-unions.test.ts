// The commands and the dashboard keep the record names of a codec with `namedUnions`.
import { defineHandler, poison, success, topic, type Codec } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { embedded } from 'pulsework/embedded';
import { keyValueCodec, stringCodec } from 'pulsework/schemas';
import { describe, expect, it, onTestFinished } from 'vitest';
import { CREDIT, DEBIT, ENTRY_DEFINITION } from '../../support/fixtures/bank-entries.js';
import { DeadLetterWorld, listAll, until } from '../../support/fixtures/dead-letter-world.js';
import { LetterDashboard } from '../../support/fixtures/letter-dashboard.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';

const avro = avroCodec(ENTRY_DEFINITION, { namedUnions: true });

describe.each<{ name: string; codec: Codec; wrap: (entry: object) => object }>([
  { name: 'avroCodec', codec: avro, wrap: (entry) => entry },
  { name: 'keyValueCodec', codec: keyValueCodec(stringCodec, avro), wrap: (value) => ({ key: 'a', value }) },
])('with $name', ({ codec, wrap }) => {
  async function deadLetterCredit() {
    const { broker } = embedded();
    const world = new DeadLetterWorld(() => embedded({ broker }));
    const source = topic(world.source, { codec });
    const handlers = [world.handler({ source })];
    const view = await LetterDashboard.start(world, { handlers });
    world.outcome = () => (world.runs.length === 1 ? poison('declined') : success());
    await view.runtime.publisher(source).publish(wrap(CREDIT));
    return { world, view, letters: world.letters(handlers), shown: await view.find('declined') };
  }

  it('tail prints the names that publish was given, and publish rejects a record without one', async () => {
    const dev = await startDevBroker();
    onTestFinished(() => dev.close());
    const source = topic('entries', { codec });
    const config = { handlers: [defineHandler({ name: 'h', source, subscription: 's', handle: () => success() })] };
    const env = { PULSAR_URL: dev.serviceUrl };
    const stdin = [CREDIT, DEBIT, { event: { cents: 1 } }].map((entry) => JSON.stringify(wrap(entry))).join('\n');

    const published = await runCli(['publish', 'entries'], { env, config, stdin });
    const tailed = await runCli(['tail', 'entries', '--no-follow', '--json'], { env, config });

    expect(published.stderr).toMatch(/line 3.*must have a "\$type"/);
    expect(tailed.json()).toMatchObject([{ payload: wrap(CREDIT) }, { payload: wrap(DEBIT) }]);
  });

  it('a dead letter is listed with its name, and a redrive can change it', async () => {
    const { world, letters } = await deadLetterCredit();
    const listed = await listAll(letters);

    await letters.redrive({ ids: listed.map(({ id }) => id), payload: wrap(DEBIT) });
    await until(() => world.runs.length === 2);

    expect(listed).toMatchObject([{ payload: wrap(CREDIT) }]);
    expect(world.runs[1]?.payload).toEqual(wrap(DEBIT));
  });

  it('the dashboard shows the name of a dead letter, and an edit can change it', async () => {
    const { world, view, shown } = await deadLetterCredit();

    await view.run({ action: 'redrive', id: shown.id, payload: JSON.stringify(wrap(DEBIT)) });

    expect(JSON.parse(shown.payload.text)).toEqual(wrap(CREDIT));
    expect(world.runs[1]?.payload).toEqual(wrap(DEBIT));
  });
});
