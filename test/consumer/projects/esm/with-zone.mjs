// zone.js replaces the global Promise. A wait that has lost a race must still leave the next signal alone.
import 'zone.js/node';
import { poison } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';

const input = { '~standard': { version: 1, vendor: 'test', validate: (value) => ({ value }) } };
const fail = (flow) => flow.step('check', () => poison('down'));
const openings = [
  (flow) => Promise.race([flow.signal('ok'), flow.sleep('remind', 10)]),
  (flow) => Promise.race([(async () => String(await flow.signal('ok')))(), flow.sleep('remind', 10)]),
  (flow) => flow.all([flow.signal('ok'), fail(flow)]).catch(() => undefined),
  // A rejection that nothing handles blocks the run, and must not end the process.
  (flow) => void (async () => String(await fail(flow)))(),
];

const reasons = [];
const ignore = () => undefined;
const logger = { debug: ignore, info: ignore, error: ignore, warn: (_, fields) => reasons.push(fields?.reason) };
const results = [];
for (const open of openings) {
  const run = async (flow) => {
    await open(flow);
    return flow.signal('ok', { timeoutMs: 1_000 });
  };
  const test = await testWorkflow(defineWorkflow({ name: 'job', version: 1, input, run }), { logger });
  await test.start('job', { id: '1', input: null });
  await test.advanceBy(100);
  await test.signal('job', '1', 'ok', 'yes');
  results.push(
    await test.result('job', '1').catch(({ message }) => /blocked.*never awaited/.test(message) && 'blocked'),
  );
  await test.close();
}
console.log(`${results.join(' ')}; ${reasons[0]}`);
