// The commands of the runbook that select one tenant or some runs with `jq`, as they are printed.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { consoleLogger, defineHandler, minutes, poison, seconds, success, topic } from 'pulsework';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { beforeEach, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { commandsBySection } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';

const COMMANDS = new Map(['tenants', 'repair-workflows'].flatMap(commandsBySection));
const WAIT = { timeout: seconds(20) };
const mails = topic<string>('mails');
let folder = '';

beforeEach(({ skip }) => {
  skip(spawnSync('sh', ['-c', 'jq --version']).status !== 0, 'jq is not installed');
  folder = mkdtempSync(join(tmpdir(), 'pulsework-repairs-'));
  return () => rmSync(folder, { recursive: true, force: true });
});

const shell = (command: string, input = '') =>
  execFileSync('sh', ['-c', command], { cwd: folder, input, encoding: 'utf8' });

/** Starts a worker, and returns it with a function that runs a printed command against its broker. */
async function startSite(application: PulseworkConfig) {
  const broker = await startDevBroker();
  const config = { ...application, logger: consoleLogger({ level: 'silent' }) };
  const worker = await startApplication(config, wire({ serviceUrl: broker.serviceUrl }));
  onTestFinished(() => worker.runtime.close().then(() => broker.close()));

  async function pulsework(line: string, more: readonly string[] = []) {
    const result = await runCli([...line.split(' '), ...more], { config, env: { PULSAR_URL: broker.serviceUrl } });
    expect(result.code, result.stderr).toBe(0);
    return result.stdout;
  }

  async function run(command: string) {
    const [, producer, filter = ''] = /^pulsework (.+?) \|\n(.+)$/s.exec(command) ?? [];
    if (producer !== undefined) {
      shell(filter, await pulsework(producer));
      return;
    }
    const [, oneByOne, line = '', file = ''] = /^xargs -r (-n 1 )?pulsework (.+) < (\S+)$/.exec(command) ?? [];
    const items = readFileSync(join(folder, file), 'utf8').trim().split('\n');
    for (const more of oneByOne === undefined ? [items] : items.map((item) => [item])) {
      await pulsework(line, more);
    }
  }
  return { worker, pulsework, run };
}

async function startMailer(isBroken: () => boolean) {
  const sent: string[] = [];
  const send = defineHandler({
    name: 'Mailer.send',
    source: mails,
    subscription: 'mailer',
    handle({ payload }) {
      if (isBroken()) return poison('no mail server');
      sent.push(payload);
      return success();
    },
  });
  const site = await startSite({ handlers: [send] });
  for (const key of ['north/1', 'south/1', 'north/2']) {
    await site.worker.runtime.publisher(mails).publish(key, { key, properties: { tenant: key.slice(0, 5) } });
  }
  return { ...site, sent };
}

it("a redrive of one tenant leaves the other tenants' dead letters", async () => {
  let isBroken = true;
  const { pulsework, run, sent } = await startMailer(() => isBroken);
  const letterKeys = async () => shell('jq -r .key | sort', await pulsework('dead-letters list --json'));
  await expect.poll(letterKeys, WAIT).toBe('north/1\nnorth/2\nsouth/1\n');
  isBroken = false;

  for (const command of COMMANDS.get('Redrive the dead letters of one tenant')!) {
    await run(command);
  }

  expect(sent.toSorted()).toEqual(['north/1', 'north/2']);
  expect(await letterKeys()).toBe('south/1\n');
});

it('a replay of one tenant runs only its messages again', async () => {
  const { run, sent, worker } = await startMailer(() => false);
  await expect.poll(() => sent, WAIT).toHaveLength(3);
  await worker.runtime.drain();

  for (const command of COMMANDS.get('Reprocess the messages of one tenant')!) {
    await run(command);
  }

  expect(sent.slice(3).toSorted()).toEqual(['north/1', 'north/2']);
});

it("a pause of one tenant's runs lets the other runs finish", async () => {
  const invoice = defineWorkflow({
    name: 'invoice',
    version: 1,
    input: z.object({ tenant: z.string() }),
    run: (flow) => flow.signal('approved'),
  });
  const store = storeWith(memoryWorkflowStore(), { name: 'shared', close: async () => undefined });
  const { pulsework, run } = await startSite({ workflows: { store, definitions: [invoice], scanIntervalMs: 100 } });
  const [list = '', pause = '', resume = ''] = COMMANDS.get('Pause, retry or cancel the workflows of one tenant')!;
  const completed = async () => shell('jq -r .id | sort', await pulsework('workflows list --status completed --json'));
  for (const tenant of ['north', 'south']) {
    await pulsework(`workflows start invoice ${tenant} {"tenant":"${tenant}"} --attribute tenant=${tenant}`);
  }
  const byInput = `jq -r 'select(.input.tenant == "north") | .id'`;
  expect(shell(byInput, await pulsework('workflows list invoice --json'))).toBe('north\n');

  await run(list);
  await run(pause);
  for (const id of ['north', 'south']) {
    await pulsework(`workflows signal invoice ${id} approved`);
  }
  await expect.poll(completed, WAIT).toBe('south\n');

  await run(resume);
  await expect.poll(completed, WAIT).toBe('north\nsouth\n');
});

it('the exported histories name the run whose charge a crash interrupted, and no other', async () => {
  const charged: string[] = [];
  const fleet = await startFleet(
    ({ sleep }) =>
      running(
        defineWorkflow({
          name: 'checkout',
          version: 1,
          input: z.null(),
          async run(flow) {
            await flow.step('reserve', ({ attempt }) => {
              if (attempt === 1) throw new Error('no answer');
            });
            await flow.step('charge', () => {
              charged.push(flow.id);
              return sleep(minutes(1));
            });
          },
        }),
      ),
    { workers: 2 },
  );
  await fleet.workflows.start('checkout', { id: 'once', input: null });
  await fleet.advanceBy(minutes(2));
  await fleet.workflows.start('checkout', { id: 'twice', input: null });
  await fleet.advanceBy(seconds(10));
  for (const worker of fleet.workers) {
    worker.crash();
  }
  await fleet.restart();
  await fleet.advanceBy(minutes(5));
  const histories = await Promise.all(['once', 'twice'].map((id) => fleet.workflows.history('checkout', id)));
  writeFileSync(join(folder, 'histories.ndjson'), histories.map((history) => JSON.stringify(history)).join('\n'));
  const [, findRuns = ''] = COMMANDS.get('A workflow step ran twice')!;

  expect(charged).toEqual(['once', 'twice', 'twice']);
  expect(shell(findRuns)).toBe('twice\n');
});
