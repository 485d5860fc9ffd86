// `waiting`: the shipped alert rules, twenty times as fast, in a Prometheus that scrapes workers on Pulsar and PostgreSQL.
import { setTimeout as sleep } from 'node:timers/promises';
import { ALERT_RULES } from '../../../src/tools/cli/templates/alert-rules.js';
import { hours, minutes, seconds } from '../../../src/index.js';
import { Prometheus, prometheusMissing } from '../../support/servers/prometheus.js';
import { freePorts } from '../../support/servers/real-pulsar/free-ports.js';
import type { Campaign } from '../campaign.js';
import { createPlace, startServers, stopServers } from './servers.js';
import { BEHIND, CALM, Service } from './services.js';

const RULES = ALERT_RULES.replaceAll('> 600', '> 30').replaceAll('for: 5m', 'for: 15s');
const DURATION_SECONDS = 130;
const DEPLOY_SECONDS = [60, 70];

/** The labels of every alert that must fire. The last two report the pauses themselves. */
const EXPECTED_ALERTS = [
  'job="behind",alertname="PulseworkMessagesWaiting",pulsework_handler="burst"',
  'job="behind",alertname="PulseworkMessagesWaiting",pulsework_handler="slow"',
  'job="behind",alertname="PulseworkWorkflowsWaiting",pulsework_workflow_name="export"',
  'job="calm",alertname="PulseworkSubscriptionPaused",pulsework_handler="paused"',
  'job="calm",alertname="PulseworkWorkerStalled",pulsework_stall_kind="workflow"',
];
const STATUS_BEHIND = [
  /^burst: falling behind\. Messages wait up to \d min.* 2 at a time, and a run takes about \d+ ms/m,
  /^slow: falling behind\. Messages wait up to \d min.* 2 at a time, and a run takes about [34](\.\d+)? s/m,
  /^export: \d+ workflows wait for a worker\. The oldest has been due for \d min/m,
];
const STATUS_CALM = [
  /^delayed +a delay or retry +[\d,]{3,} +-$/m,
  /^retry-topic +a delay or retry +\d+ +-$/m,
  /^paused +the handler +\d+ +paused$/m,
  /^held workflow +a worker +5 +paused$/m,
  /^limited workflow +a limit +4 +\d min/m,
  /^sleeper workflow +a step, sleep or signal +5 +-$/m,
  /^(?![^]*(falling behind|for a worker\.))/,
];

let report = '';

export const waitingCampaign: Campaign = {
  name: 'waiting',
  says: 'a burst, a slow dependency and too few workflow workers raise an alert; delays, retries, pauses and a deploy do not',
  defaultRuns: 1,
  runLimitMs: minutes(10),
  setUp: async () => prometheusMissing() ?? startServers(),
  async run() {
    const [behindPort = 0, ...calmPorts] = await freePorts(3);
    const behind = new Service(await createPlace(), BEHIND);
    const calm = new Service(await createPlace(), CALM);
    const targets = { behind: [`127.0.0.1:${behindPort}`], calm: calmPorts.map((port) => `127.0.0.1:${port}`) };
    const prometheus = await Prometheus.start(targets, RULES);
    try {
      await behind.deploy(behindPort);
      for (const port of calmPorts) await calm.deploy(port);
      await createWork(behind, calm);
      for (let second = 0; second < DURATION_SECONDS; second++) {
        const port = calmPorts[DEPLOY_SECONDS.indexOf(second)];
        if (port !== undefined) await calm.deploy(port);
        await Promise.all([behind.publish('slow', 2), calm.publish('steady', 2), sleep(seconds(1))]);
      }
      const outputs = [await behind.command('status --strict'), await calm.command('status')];
      report = outputs.join('\n');
      const unmatched = [STATUS_BEHIND, STATUS_CALM].flatMap((patterns, at) =>
        patterns.filter((pattern) => !pattern.test(outputs[at]!)),
      );
      return [
        ...(await checkAlerts(prometheus)),
        ...unmatched.map((pattern) => `status does not match ${String(pattern)}`),
      ];
    } finally {
      await Promise.all([behind.close(), calm.close(), prometheus.stop()]);
    }
  },
  summary: () => `the status of the two services was\n${report}`,
  tearDown: stopServers,
};

async function createWork(behind: Service, calm: Service): Promise<void> {
  await calm.command('pause paused');
  await calm.publish('paused', 50);
  // The first ones become due during the run.
  await calm.publish('delayed', 1_000, (n) => ({ deliverAfterMs: n < 100 ? seconds(40 + n) : hours(24) }));
  for (const name of ['retry-topic', 'nacked', 'ordered']) {
    await calm.publish(name, 20, (n) => ({ key: `key-${n % 4}` }));
  }
  for (const name of ['sleeper', 'limited', 'held']) await calm.start(name, 5);
  await calm.command('workflows pause held');
  await behind.publish('burst', 10_000);
  await behind.start('export', 100);
}

async function checkAlerts(prometheus: Prometheus): Promise<string[]> {
  const fired = (labels: string) => `max_over_time(ALERTS{alertstate="firing",${labels}}[1h])`;
  const violations: string[] = [];
  for (const labels of EXPECTED_ALERTS) {
    if ((await prometheus.query(fired(labels))).length !== 1) violations.push(`no alert fired with ${labels}`);
  }
  const firedCount = (await prometheus.query(fired(''))).length;
  if (firedCount > EXPECTED_ALERTS.length) {
    const names = await prometheus.labelValues('alertname', 'ALERTS{alertstate="firing"}');
    violations.push(
      `${firedCount} alerts fired instead of ${EXPECTED_ALERTS.length}, with the names ${names.join(', ')}`,
    );
  }
  return violations;
}
