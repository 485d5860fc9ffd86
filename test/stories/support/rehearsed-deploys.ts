// Rehearses each deploy of a story, and compares the verdict with what workers of that release then do.
import { minutes } from 'pulsework';
import { rehearse, type RehearsalFinding } from 'pulsework/operations';
import { testFleet, type FleetRelease, type TestFleet } from 'pulsework/testing';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import type { WorkflowSnapshot, WorkflowStore } from '../../../src/ports/workflow/workflow-store.js';
import { recordKindOf } from '../../../src/workflow/storage/internal/record-kinds.js';

interface Deploy {
  readonly release: FleetRelease;
  readonly atMs: number;
  readonly failures: readonly RehearsalFinding[];
  readonly stored: readonly WorkflowSnapshot[];
  failedToStart?: boolean;
  /** Whether the rollout created a subscription beside another one, or left one without a consumer. */
  movedSubscription?: boolean;
}

export function rehearseEachDeploy(fleet: TestFleet) {
  const deploys: Deploy[] = [];
  const rollOut = fleet.deploy.bind(fleet);
  fleet.deploy = async (release, options) => {
    await fleet.settled();
    const deploy = await rehearseDeploy(fleet, release);
    if (deploy === undefined) return rollOut(release, options);
    deploys.push(deploy);
    const before = consumersBySubscription(fleet);
    deploy.failedToStart = true;
    await rollOut(release, options);
    deploy.failedToStart = false;
    const after = consumersBySubscription(fleet);
    deploy.movedSubscription = [...after].some(([name, count]) => count < (before.get(name) ?? Infinity));
  };
  onTestFinished(async () => {
    for (const [index, deploy] of deploys.entries()) await compare(fleet, deploy, deploys[index + 1]?.atMs ?? Infinity);
  });
}

/** Returns undefined if the config is invalid, or the story has cut off the broker or the database. */
function rehearseDeploy(fleet: TestFleet, release: FleetRelease) {
  const rehearsing = fleet.operate(async (config, transport): Promise<Deploy | undefined> => {
    const stored = config.workflows === undefined ? [] : await readUnfinished(config.workflows.store);
    const { findings } = await rehearse(config, transport);
    if (findings.some(({ message }) => /simulated \w+ outage/.test(message))) return undefined;
    const failures = findings.filter(({ status }) => status === 'error' || status === 'unchecked');
    return { release, atMs: fleet.clock.now(), failures, stored };
  }, release);
  return rehearsing.catch((error: unknown) => {
    if (/^ConfigurationError|simulated \w+ outage/.test(String(error))) return undefined;
    throw error;
  });
}

async function readUnfinished(store: WorkflowStore) {
  const records = await store.list({ limit: 100_000 });
  const unfinished = records.filter(({ endedMs }) => endedMs === undefined);
  return (await Promise.all(unfinished.map((record) => store.read(record)))).filter((each) => each !== undefined);
}

function consumersBySubscription({ broker }: TestFleet) {
  return new Map(
    broker
      .topics()
      .flatMap((topic) =>
        [...broker.stats(topic).subscriptions].map(
          ([name, { consumers }]) => [`${name} ${topic}`, consumers.length] as const,
        ),
      ),
  );
}

async function compare(fleet: TestFleet, deploy: Deploy, untilMs: number) {
  const predicts = (...checks: string[]) => deploy.failures.some(({ check }) => checks.includes(check));
  const verdict = `verdict: ${JSON.stringify(deploy.failures)}`;
  if (deploy.failedToStart === true) return;
  expect(predicts('schemas', 'connection'), `the workers started; ${verdict}`).toBe(false);
  if (predicts('handlers')) expect(deploy.movedSubscription, verdict).toBe(true);
  const letters = fleet.broker
    .topics()
    .filter((topic) => topic.endsWith('-DLQ'))
    .flatMap((topic) => fleet.published(topic).map(({ properties }) => properties))
    .filter((letter) => letter['pulsework-cause'] === 'undecodable');
  const timeOf = (text = '') => new Date(/^\d+$/.test(text) ? Number(text) : text).getTime();
  const rejected = letters.filter((letter) => timeOf(letter['pulsework-last-failure-time']) >= deploy.atMs);
  const waitedAtDeploy = rejected.filter(
    (letter) =>
      timeOf(letter['pulsework-publish-time']) < deploy.atMs && timeOf(letter['pulsework-last-failure-time']) < untilMs,
  );
  if (predicts('messages')) expect(rejected, verdict).not.toEqual([]);
  else expect(waitedAtDeploy, verdict).toEqual([]);
  const harmed = await findHarmedRuns(deploy);
  expect(predicts('workflows', 'versions'), `harmed: ${harmed.join()}; ${verdict}`).toBe(harmed.length > 0);
}

/**
 * A story may stop its rollout, or never wake a run. A second fleet therefore gets a copy of the store from the time of
 * the deploy, in which every run is due.
 */
async function findHarmedRuns({ release, stored, atMs }: Deploy) {
  const runs = stored.filter(({ record: { name, status }, inbox }) =>
    name.startsWith('pulsework/') ? name.startsWith('pulsework/triggers/') && inbox.length > 0 : status !== 'blocked',
  );
  if (runs.length === 0) return [];
  const workflowStore = memoryWorkflowStore();
  await using copy = await testFleet({ handlers: [] }, { workers: 1, workflowStore });
  await copy.scale(0);
  await copy.clock.advanceBy(atMs - copy.clock.now());
  // The workers of the earlier release are not part of this fleet.
  for (const { record, journal, inbox } of stored.filter((each) => recordKindOf(each.record) !== 'releases')) {
    await workflowStore.restore({ record: { ...record, status: 'running' }, journal, inbox });
  }
  const written = new Set<string>();
  const harmed: string[] = [];
  // A limiter also writes to a run that no worker can execute, but it leases the run without its journal.
  const activated = new Set<string>();
  const acquire = workflowStore.acquire.bind(workflowStore);
  workflowStore.acquire = async (key, lease) => {
    const acquired = await acquire(key, lease);
    if (acquired !== undefined && lease.maxJournalBytes !== 0) activated.add(`${key.name} ${key.id}`);
    return acquired;
  };
  const write = workflowStore.write.bind(workflowStore);
  workflowStore.write = (key, next) => {
    const name = `${key.name} ${key.id}`;
    if (!activated.has(name)) return write(key, next);
    const isLeft = 'waits' in next.change && next.change.waits.some(({ handover }) => handover !== undefined);
    if (!written.has(name) && (next.change.status === 'blocked' || isLeft)) harmed.push(name);
    written.add(name);
    return write(key, next);
  };
  await copy.scale(1, release);
  await copy.advanceBy(minutes(1));
  const isWritten = ({ record }: WorkflowSnapshot) => written.has(`${record.name} ${record.id}`);
  // In a long queue, a run may only have found no free slot within the minute.
  const isQueued = ({ record: { name, version } }: WorkflowSnapshot) =>
    runs.length > 50 &&
    runs.some((run) => run.record.name === name && run.record.version === version && isWritten(run));
  const untouched = runs.filter((run) => !isWritten(run) && !isQueued(run));
  return [...harmed.filter((name) => !name.startsWith('pulsework/')), ...untouched.map(({ record }) => record.id)];
}
