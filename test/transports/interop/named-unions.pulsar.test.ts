// Avro events from the Python client keep their record names through a handler and a workflow.
import { randomUUID } from 'node:crypto';
import { expect } from 'vitest';
import { avroCodec } from '../../../src/avro.js';
import { Runtime, defineHandler, success, topic } from '../../../src/index.js';
import { wire } from '../../../src/wire.js';
import { Workflows, defineWorkflow, memoryWorkflowStore, startOn } from '../../../src/workflow.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { ENTRY_DEFINITION, Entry } from '../../support/fixtures/bank-entries.js';
import { problemLog } from '../../support/problem-log.js';
import { needsClient, test } from '../../support/servers/real-pulsar/integration-test.js';
import { pythonSchemaPeer } from '../../support/servers/real-pulsar/schemas/schema-peers.js';

test('Python sends a credit and a debit through a handler and a workflow, and reads one of each', async ({
  pulsar,
  skip,
}) => {
  await needsClient('python', skip);
  const python = closedAfterTest(await pythonSchemaPeer(pulsar.serviceUrl));
  const prefix = await pulsar.admin.newTopicWithPolicy('schemaValidationEnforced', true);
  const codec = avroCodec(ENTRY_DEFINITION, { namedUnions: true });
  const stage = (name: string) => topic(`${prefix}-${name}`, { payload: Entry, codec });
  const source = stage('entries');
  const checked = stage('checked');
  const booked = stage('booked');
  const check = defineHandler({
    name: 'check',
    source,
    subscription: 's',
    handle: ({ payload }) => success(checked.message(payload)),
  });
  const book = defineWorkflow({
    name: `book-${randomUUID()}`,
    version: 1,
    input: Entry,
    triggers: [startOn(checked, { id: ({ payload }) => `entry-${payload.event.cents}` })],
    run: (flow, entry) => flow.publish(booked, entry),
  });
  const log = problemLog();
  const transport = wire({ serviceUrl: pulsar.serviceUrl });
  const runtime = closedAfterTest(await Runtime.start({ transport, handlers: [check], logger: log.logger }));
  await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [book] });
  const events = [
    ['bank.Credited', { cents: 7 }],
    ['bank.Debited', { cents: 5 }],
  ];

  const read = await python.request('relay', {
    source: source.name,
    target: booked.name,
    definition: ENTRY_DEFINITION,
    events,
  });

  expect(read, log.problems()).toEqual(expect.arrayContaining(events));
});
