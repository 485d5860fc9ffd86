// Runs random `dead-letters` commands. A ledger says where each letter must be, and what each command must print.
import { isDeepStrictEqual } from 'node:util';
import type { DeadLetter, DeadLetterImportResult, DeadLetterResult } from 'pulsework/operations';
import { scattered } from '../../support/seeded.js';
import type { Campaign } from '../campaign.js';
import { Application, waitFor } from './application.js';

const STEPS_PER_RUN = 10;
const totals = { letters: 0, purged: 0, redriven: 0, imported: 0, skipped: 0 };

interface LedgerEntry {
  readonly handler: number;
  readonly isEncrypted: boolean;
  isStored: boolean;
  id?: string;
}

interface Selection {
  readonly args: readonly string[];
  /** The numbers of the letters that match the filters, in the order of `list`. */
  readonly matching: readonly number[];
  readonly limit: number;
}

class Violation extends Error {}

class Operator {
  readonly steps: string[] = [];
  readonly #random: () => number;
  readonly #application: Application;
  readonly #ledger: LedgerEntry[] = [];
  readonly #exports: string[] = [];
  #listed: readonly DeadLetter[] = [];

  constructor(random: () => number, application: Application) {
    this.#random = random;
    this.#application = application;
  }

  async run(): Promise<void> {
    await this.#application.deploy();
    const actions = [
      () => this.#addLetters(3),
      () => this.#rename(),
      () => this.#exportAndPurge(),
      () => this.#exportAndPurge(),
      () => this.#redrive(),
      () => this.#redrive(),
      () => this.#import(),
    ];
    for (let step = 0; step < STEPS_PER_RUN; step++) {
      await (step === 0 ? this.#addLetters(10) : this.#pick(actions)());
      await this.#list();
      this.#expect('the listed letters', sorted(this.#listed.map(numberOf)), this.#stored());
    }
  }

  async #addLetters(count: number): Promise<void> {
    this.steps.push(`${count} messages fail`);
    for (let added = 0; added < count; added++) {
      const entry = { handler: this.#pick([0, 1, 2]), isEncrypted: this.#random() < 0.25, isStored: true };
      const key = this.#pick([undefined, 'a', 'b']);
      await this.#application.fail(entry.handler, this.#ledger.push(entry) - 1, key, entry.isEncrypted);
      totals.letters += 1;
    }
  }

  async #rename(): Promise<void> {
    const handler = this.#pick(this.#application.handlers);
    const fields = this.#pick([['name'], ['subscription'], ['name', 'subscription']] as const);
    this.steps.push(`${handler.name} gets a new ${fields.join(' and ')}`);
    for (const field of fields) handler[field] += 'x';
    await this.#application.deploy();
  }

  async #exportAndPurge(): Promise<void> {
    const { args, matching, limit } = this.#select();
    const selected = matching.slice(0, limit);
    const hasKey = this.#random() < 0.8;
    const exported = await this.#command(['export', ...args], { hasKey });
    const isComplete = hasKey || !selected.some((n) => this.#ledger[n]?.isEncrypted);
    this.#expect('whether the export succeeds', exported.code === 0, isComplete);
    if (!isComplete) return;
    this.#expect('the exported letters', (exported.json() as DeadLetter[]).map(numberOf), selected);
    this.#exports.push(exported.stdout);
    const isUnfiltered = args.length === 0 || args[0] === '--limit';
    const purge = ['purge', ...args, ...(isUnfiltered ? ['--all'] : [])];
    const preview = await this.#change([...purge, '--dry-run']);
    const { completed } = await this.#change(purge);
    this.#expect('the previewed and purged counts', [preview.selected, completed], [selected.length, selected.length]);
    this.#setStored(selected, false);
    totals.purged += completed;
  }

  async #redrive(): Promise<void> {
    const { args, matching, limit } = this.#select();
    const { handled } = this.#application;
    const via = this.#pick([[], ['--via', 'source']]);
    const { selected } = await this.#change(['redrive', ...args, ...via, '--dry-run']);
    const { completed, skipped, failed } = await this.#change(['redrive', ...args, ...via]);
    await waitFor(() => handled.length >= completed);
    const runs = handled.splice(0);
    const numbers = runs.map(({ n }) => n);
    this.#expect('the previewed and redriven counts', [selected, completed, failed], [runs.length, runs.length, 0]);
    this.#expect(
      'the redriven letters',
      sorted(numbers),
      sorted(matching.slice(0, completed + skipped).filter((n) => numbers.includes(n))),
    );
    if (completed < limit) this.#expect('the redriven and skipped letters', completed + skipped, matching.length);
    if (via.length > 0) this.#expect('the letters that the source route skips', skipped, 0);
    this.#expect(
      'the handlers that ran',
      runs.map(({ handler }) => handler),
      numbers.map((n) => this.#ledger[n]?.handler),
    );
    this.#setStored(numbers, false);
    totals.redriven += completed;
    totals.skipped += skipped;
  }

  async #import(): Promise<void> {
    if (this.#exports.length === 0) return;
    const stdin = this.#pick(this.#exports);
    const numbers = stdin.split('\n').flatMap((line) => (line === '' ? [] : numberOf(JSON.parse(line) as DeadLetter)));
    const existing = numbers.filter((n) => this.#ledger[n]?.isStored).length;
    const expected = { imported: numbers.length - existing, existing };
    for (const flags of [['--dry-run'], []]) {
      const [result] = (
        await this.#command(['import', '-', '--json', ...flags], { stdin })
      ).json() as DeadLetterImportResult[];
      this.#expect('the result of the import', result, { ...expected, dryRun: flags.length > 0 });
    }
    this.#setStored(numbers, true);
    totals.imported += expected.imported;
  }

  #select(): Selection {
    const { name } = this.#pick(this.#application.handlers);
    const ids = this.#listed.filter(() => this.#random() < 0.3).map(({ id }) => id);
    const [filter, matches] = this.#pick<[string[], (letter: DeadLetter) => boolean]>([
      [[], () => true],
      [['--key', 'a'], ({ key }) => key === 'a'],
      [['--handler', name], ({ handler }) => handler === name],
      [ids, ({ id }) => ids.length === 0 || ids.includes(id)],
    ]);
    const limit = this.#pick([1, 3, Infinity]);
    const args = limit === Infinity ? filter : [...filter, '--limit', String(limit)];
    return { args, limit, matching: this.#listed.filter(matches).map(numberOf) };
  }

  async #list(): Promise<void> {
    this.#listed = (await this.#application.command(['list', '--json', '--limit', '1000'])).json() as DeadLetter[];
    for (const letter of this.#listed) {
      const n = numberOf(letter);
      const entry = this.#ledger[n] as LedgerEntry;
      this.#expect(`the id and payload of letter ${n}`, [letter.id, letter.payload], [(entry.id ??= letter.id), { n }]);
    }
  }

  async #change(args: readonly string[]): Promise<DeadLetterResult> {
    const output = await this.#command([...args, '--yes', '--json']);
    const [result] = output.json() as DeadLetterResult[];
    if (result === undefined) throw new Violation(`the command failed: ${output.stderr}`);
    return result;
  }

  #command(...call: Parameters<Application['command']>): ReturnType<Application['command']> {
    this.steps.push(call[0].join(' '));
    return this.#application.command(...call);
  }

  #stored(): number[] {
    return this.#ledger.flatMap(({ isStored }, n) => (isStored ? n : []));
  }

  #setStored(numbers: readonly number[], isStored: boolean): void {
    for (const n of numbers) (this.#ledger[n] as LedgerEntry).isStored = isStored;
  }

  #expect(subject: string, found: unknown, expected: unknown): void {
    if (!isDeepStrictEqual(found, expected)) {
      throw new Violation(`${subject}: ${JSON.stringify(found)} instead of ${JSON.stringify(expected)}`);
    }
  }

  #pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.#random() * items.length)] as T;
  }
}

/** A property is readable without the encryption key. */
function numberOf({ properties }: DeadLetter): number {
  return Number(properties['n']);
}

function sorted(numbers: readonly number[]): number[] {
  return numbers.toSorted((a, b) => a - b);
}

async function run(seed: number): Promise<string[]> {
  const random = scattered(seed);
  const application = new Application(random);
  const operator = new Operator(random, application);
  try {
    await operator.run();
    return [];
  } catch (error) {
    if (error instanceof Violation) return [`${error.message}, after: ${operator.steps.join('; ')}`];
    throw error;
  } finally {
    await application.close();
  }
}

export const letterLedgerCampaign: Campaign = {
  name: 'letter-ledger',
  says: 'random exports, purges, redrives and imports on shared, partitioned and encrypted dead letter topics, with renamed handlers: every letter is accounted for, and every count is right',
  defaultRuns: 100,
  run,
  summary: () =>
    Object.entries(totals)
      .map(([name, count]) => `${count} ${name}`)
      .join(', '),
};
