// `idle-refusals`: an idle worker with the grants of `provision --role` runs on a broker with authorization. After its
// first five minutes, the broker's log must show no refusal.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { defineHandler, minutes, success, table, topic, type HandlerOptions } from 'pulsework';
import { provision, startApplication, type PulseworkConfig } from 'pulsework/operations';
import { tokenAuthentication, wire } from 'pulsework/wire';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { z } from 'zod';
import { problemLog } from '../../support/problem-log.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { ADMIN, BrokerSecurity } from '../../support/servers/real-pulsar/broker-security.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import type { Campaign } from '../campaign.js';

const NAMESPACE = 'public/idle';
const ROLE = 'billing';
const SETTLING_MINUTES = 5;
const REFUSAL = /not authorized|unauthorized|" 40[13] /i;

let summary = '';

export const idleRefusalsCampaign: Campaign = {
  name: 'idle-refusals',
  says: 'a worker with the grants of "provision --role" causes no refusal in the log of its broker after five minutes',
  defaultRuns: 1,
  defaultMinutes: 16,
  runLimitMs: minutes(10),
  setUp: missingTools,
  summary: () => summary,
  async run(_seed, runMinutes) {
    if (runMinutes <= SETTLING_MINUTES) return [`--minutes must be more than ${SETTLING_MINUTES}`];
    const security = await BrokerSecurity.create();
    const settings = { ...security.settings, authenticationRefreshCheckSeconds: 60 };
    const broker = await startPulsar({ proxies: 0, transactions: true, settings });
    try {
      return await idle(broker, security, runMinutes);
    } finally {
      await broker.stop();
      security.remove();
    }
  },
};

function application(): PulseworkConfig {
  const kinds: Record<string, HandlerOptions> = {
    shared: {},
    'key-shared': { type: 'key-shared', ordering: 'key' },
    failover: { type: 'failover' },
    exclusive: { type: 'exclusive' },
    broadcast: { type: 'broadcast' },
    retrying: { retryTopic: true },
    'custom-retries': { retryTopic: 'later' },
    transactional: { transactional: true },
    quoting: { tables: [table(topic('prices'))] },
  };
  const checkout = defineWorkflow({ name: 'checkout', version: 1, input: z.string(), run: () => Promise.resolve() });
  return {
    namespace: NAMESPACE,
    status: true,
    workflows: { definitions: [checkout], store: memoryWorkflowStore() },
    handlers: Object.entries(kinds).map(([name, options]) =>
      defineHandler({ name, source: name, subscription: name, handle: () => success(), ...options }),
    ),
  };
}

async function idle(broker: RealPulsar, security: BrokerSecurity, runMinutes: number): Promise<string[]> {
  const { serviceUrl, adminUrl } = broker;
  const connectAs = (role: string) =>
    wire({ serviceUrl, adminUrl, authentication: tokenAuthentication(security.token(role)) });
  const refusals = () =>
    readFileSync(join(broker.folder, 'broker.log'), 'latin1')
      .split('\n')
      .filter((line) => REFUSAL.test(line));
  await broker.admin.createNamespace(NAMESPACE);
  const admin = connectAs(ADMIN);
  try {
    await provision(application(), admin, { role: ROLE, partitions: 2 });
    // A backlog makes the consumers ask the admin API.
    for (const name of ['shared', 'key-shared']) {
      const publisher = await admin.publisher(`persistent://${NAMESPACE}/${name}`);
      const message = { payload: Buffer.from('1'), properties: {}, deliverAtMs: Date.now() + minutes(runMinutes + 60) };
      await publisher.publish(message, publisher.nextSequenceId());
    }
  } finally {
    await admin.close();
  }
  const { logger } = problemLog();
  const { runtime } = await startApplication({ ...application(), logger }, connectAs(ROLE));
  try {
    await sleep(minutes(SETTLING_MINUTES));
    const early = refusals().length;
    await sleep(minutes(runMinutes - SETTLING_MINUTES));
    const late = refusals().slice(early);
    const unwell = runtime.health().filter(({ state }) => state !== 'running');
    summary = `${runtime.health().length} handlers, ${early} log lines of refusals in the first ${SETTLING_MINUTES} minutes, ${late.length} after them`;
    return [
      ...(early === 0 ? ['the log shows no refusal of the first look for old retry topics, so it proves nothing'] : []),
      ...unwell.map(({ handler, state, reason }) => `${handler} is ${state}: ${reason}`),
      ...late.slice(0, 10),
    ];
  } finally {
    await runtime.close();
  }
}
