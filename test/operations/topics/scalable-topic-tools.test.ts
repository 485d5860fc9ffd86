// What the operations tools say about scalable topics, without Pulsar 5.
import { execFileSync } from 'node:child_process';
import { defineHandler, success } from 'pulsework';
import { asyncApiDocument, diagnose, provisionCommands } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { expect, it } from 'vitest';
import { computeHandlerStatus } from '../../../src/tools/operations/monitor/handler-status.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { skipWithoutProgram } from '../../support/programs.js';

const source = 'topic://public/default/orders';
const config = {
  handlers: [defineHandler({ name: 'bill', source, subscription: 'billing', handle: () => success() })],
};

it('the printed provisioning script creates no scalable topic over a classic one', async (context) => {
  skipWithoutProgram(context, 'sh');
  const line = (await provisionCommands(config)).find((each) => each.includes('scalable-topics create')) ?? '';
  const withLookupExitCode = (code: number): string => {
    const admin = `admin() { if [ "$1" = topics ]; then return ${code}; fi; echo "$1 $2"; }`;
    return execFileSync('sh', ['-c', `${admin}; ${line.replaceAll('pulsar-admin', 'admin')}`], { encoding: 'utf8' });
  };

  expect([withLookupExitCode(0), withLookupExitCode(1)]).toEqual(['', 'scalable-topics create\n']);
});

it('without the admin API, doctor names the risk to the backlog before and after the topic exists', async () => {
  const transport = closedAfterTest(wire({ serviceUrl: closedAfterTest(await startDevBroker()).serviceUrl }));
  const risks = async () =>
    (await diagnose(config, transport)).filter(({ message }) => message.includes('delete the backlog of "billing"'));

  expect(await risks()).toMatchObject([{ check: 'retention', status: 'skipped' }]);
  await (await transport.publisher(source)).close();
  expect(await risks()).toMatchObject([{ check: 'retention', status: 'skipped' }]);
});

it.each([
  ['No consumers', undefined, []],
  ['Paused', { handler: 'bill', subscription: 'billing', id: 'pause', atMs: 0, reason: undefined }, undefined],
])('the status "%s" does not hide that the subscription is not registered', (label, pause, consumers) => {
  const subscription = { atMs: 0, backlog: 5, retryBacklog: undefined, consumers };
  const inputs = { sources: [], worker: undefined, knowsAllWorkers: true, pause, history: [] };
  const statusIf = (isUnregistered: boolean) =>
    computeHandlerStatus({ ...inputs, workerScope: 'workers', subscription: { ...subscription, isUnregistered } });

  expect(statusIf(true)).toMatchObject({ label, cause: expect.stringContaining('Backlog at risk') as string });
  expect(statusIf(false).cause).not.toContain('Backlog at risk');
});

it('the AsyncAPI channel of a scalable topic has its address', () => {
  expect(asyncApiDocument(config, { title: 'Billing', version: '1' })).toMatchObject({
    channels: { orders: { address: source } },
  });
});
