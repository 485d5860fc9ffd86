// `dead-letters`: the memory, speed and crash safety of dead letter operations on a large backlog.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { sharedBroker } from '../../support/servers/real-pulsar/shared-broker.js';
import { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import type { Campaign, Choices } from '../campaign.js';
import { Incident, fingerprintOf, type Measured } from './incident.js';

const MAX_MEGABYTES = 250;
const MIN_SPEED_RATIO = 0.5;
const SPEED_ROUNDS = 3;
const KILLS = 20;

class DeadLettersCampaign implements Campaign {
  readonly name = 'dead-letters';
  readonly says = 'groups and a filtered redrive stay fast and small on a large backlog, and 20 kills lose no letter';
  readonly defaultRuns = 1;
  readonly runLimitMs = 1_200_000;
  readonly choices = { letters: ['100000', '30000', '2000'], speed: ['check', 'skip'] };
  readonly #figures: string[] = [];
  readonly #violations: string[] = [];
  #broker: Awaited<ReturnType<typeof sharedBroker>> | undefined;

  async setUp(): Promise<string | undefined> {
    this.#broker = await sharedBroker();
    return this.#broker.cannotStart;
  }

  async run(seed: number, _minutes: number, choices: Choices): Promise<readonly string[]> {
    const address = this.#broker?.address;
    if (address === undefined) throw new Error('the campaign has no broker; call setUp first');
    const all = [...Array(Number(choices['letters'])).keys()];
    const program = await bundledProgram('test/campaign/dead-letters/operator.ts');
    const folder = mkdtempSync(join(tmpdir(), 'pulsework-dead-letters-'));
    const incident = new Incident(new SharedPulsar(address), program, join(folder, 'handled'));
    try {
      await incident.fill(all.length);
      await this.#groups(incident, all.length);
      if (choices['speed'] === 'check') await this.#speed(incident, all.length);
      await this.#redrive(incident, all);
      await this.#kills(incident, all, seed);
      return this.#violations.splice(0);
    } finally {
      await incident.close();
      rmSync(folder, { recursive: true });
    }
  }

  summary(): string {
    return this.#figures.join('; ');
  }

  async tearDown(): Promise<void> {
    await this.#broker?.release();
  }

  async #groups(incident: Incident, count: number): Promise<void> {
    const measured = await incident.run('groups');
    this.#checkMemory('groups', measured);
    const sizes = measured.output.map((group) => Number(group['count'])).join();
    if (sizes !== [count / 2, count / 4, count / 4].join()) this.#violations.push(`groups counted ${sizes}`);
  }

  async #speed(incident: Incident, count: number): Promise<void> {
    let bareMs = 0;
    let groupsMs = 0;
    for (let round = 0; round < SPEED_ROUNDS; round++) {
      bareMs += (await incident.run('bare', String(count))).durationMs;
      groupsMs += (await incident.run('groups')).durationMs;
    }
    const figure = `groups ran at ${(bareMs / groupsMs).toFixed(2)} times the speed of a bare reader`;
    this.#figures.push(figure);
    if (bareMs / groupsMs < MIN_SPEED_RATIO) this.#violations.push(figure);
  }

  async #redrive(incident: Incident, all: readonly number[]): Promise<void> {
    const measured = await incident.run('redrive', '--fingerprint', 'redriven', '--via', 'handler', '--yes');
    this.#checkMemory('redrive via the handler', measured);
    const isRedriven = (n: number): boolean => fingerprintOf(n) === 'redriven';
    this.#compare('handled', incident.handled(), all.filter(isRedriven));
    const others = all.filter((n) => !isRedriven(n));
    this.#compare('remaining', await incident.backlog('DLQ'), others);
  }

  async #kills(incident: Incident, all: readonly number[], seed: number): Promise<void> {
    // Slow enough that letters remain for the last kill.
    const options = { fingerprint: 'killed', ratePerSecond: all.length / 4 / KILLS };
    for (let kill = 0; kill < KILLS; kill++) {
      const via = kill % 2 === 0 ? 'handler' : 'retry-topic';
      const wasKilled = await incident.kill({ ...options, via }, (seed + kill * 37) % 200);
      if (!wasKilled) this.#violations.push(`redrive ${kill + 1} ended before its kill`);
    }
    this.#checkMemory('redrive via the retry topic', await incident.run('redrive', '--fingerprint', 'killed', '--yes'));
    const isKept = (n: number): boolean => fingerprintOf(n) === 'kept';
    const delivered = [...incident.handled(), ...(await incident.backlog('RETRY'))];
    const others = all.filter((n) => !isKept(n));
    this.#compare('delivered after the kills', delivered, others);
    this.#compare('remaining after the kills', await incident.backlog('DLQ'), all.filter(isKept));
  }

  #checkMemory(name: string, { megabytes, durationMs }: Measured): void {
    const figure = `${name}: ${megabytes.toFixed(0)} MB, ${(durationMs / 1_000).toFixed(1)} s`;
    this.#figures.push(figure);
    if (megabytes >= MAX_MEGABYTES) this.#violations.push(figure);
  }

  #compare(name: string, actual: readonly number[], expected: readonly number[]): void {
    const distinct = new Set(actual);
    const lost = expected.filter((n) => !distinct.has(n)).length;
    const unexpected = distinct.size - (expected.length - lost);
    this.#figures.push(`${name}: ${distinct.size} with ${actual.length - distinct.size} repeats`);
    if (lost + unexpected > 0) this.#violations.push(`${name}: ${lost} letters lost, ${unexpected} unexpected`);
  }
}

export const deadLettersCampaign: Campaign = new DeadLettersCampaign();
