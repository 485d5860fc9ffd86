// Follows the dangerous procedures of the incident pages on real servers.
//
// Set PULSEWORK_PACKAGE to the folder of a Pulsework build to test that build instead of packing this checkout.
import { hours } from 'pulsework';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { sharedBroker, type SharedBroker } from '../../support/servers/real-pulsar/shared-broker.js';
import type { Campaign, Choices } from '../campaign.js';
import { changesSomething, coverageProblems } from './dangerous-sections.js';
import type { Drill } from './drill.js';
import { DRILLS_BY_PAGE } from './incident-pages.js';
import { sectionsOf, type Block } from './page.js';
import { installTools, removeProjects } from './projects.js';
import { runDrill } from './run-drill.js';

/** Drills spend most of their time waiting. */
const DRILLS_AT_ONCE = 3;

const nameOf = ({ section, offset }: Block): string => `${section.page}#${section.heading}@${offset}`;

export class DrillsCampaign implements Campaign {
  readonly name = 'drills';
  readonly says = 'the commands of the incident pages are pasted twice beside healthy work: a ledger ends up right';
  readonly defaultRuns = 1;
  readonly runLimitMs = hours(2);
  readonly choices = { filter: [] };
  readonly #pasted: string[] = [];
  #passed = 0;
  #broker: SharedBroker | undefined;
  #database: PostgresServer | undefined;

  async setUp({ filter = '' }: Choices): Promise<string | undefined> {
    if (select(filter).length === 0) return `no drill matches "${filter}"`;
    const missing = postgresMissing() ?? (await missingTools());
    if (missing !== undefined) return missing;
    await installTools(process.env['PULSEWORK_PACKAGE']);
    this.#broker = await sharedBroker();
    this.#database = await PostgresServer.start();
    return undefined;
  }

  async run(_seed: number, _minutes: number, { filter = '' }: Choices): Promise<string[]> {
    const selected = select(filter);
    const waiting = [...selected];
    const problems: string[] = [];
    const runInTurn = async (): Promise<void> => {
      for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
        problems.push(...(await this.#runOne(next.page, next.drill)));
      }
    };
    await Promise.all(Array.from({ length: DRILLS_AT_ONCE }, runInTurn));

    for (const [page, pageDrills] of Object.entries(DRILLS_BY_PAGE)) {
      const isWhole = selected.filter((each) => each.page === page).length === pageDrills.drills.length;
      if (!isWhole || pageDrills.drills.length === 0) continue;
      problems.push(...coverageProblems(page, pageDrills), ...this.#unpasted(page, pageDrills.drills));
    }
    return problems;
  }

  summary(): string {
    return `${this.#passed} drills passed, ${this.#pasted.length} pastes of ${new Set(this.#pasted).size} blocks`;
  }

  async tearDown(): Promise<void> {
    removeProjects();
    await this.#database?.stop();
    await this.#broker?.release();
  }

  async #runOne(page: string, drill: Drill): Promise<string[]> {
    const startMs = performance.now();
    const shared = { broker: this.#broker!.address!, database: this.#database! };
    const problem = await runDrill(page, drill, shared, (block) => this.#pasted.push(nameOf(block)));
    const seconds = Math.round((performance.now() - startMs) / 1_000);
    console.error(`${problem === undefined ? 'passed' : 'FAILED'} in ${seconds} s: ${page}: ${drill.title}`);
    if (problem !== undefined) return [`${page}: ${drill.title}: ${problem}`];
    this.#passed += 1;
    return [];
  }

  /** Each block of a section with a drill must have been pasted, and twice if it changes something. */
  #unpasted(page: string, drills: readonly Drill[]): string[] {
    const drilled = sectionsOf(page).filter(({ heading }) => drills.some(({ sections }) => sections.includes(heading)));
    return drilled
      .flatMap(({ commandBlocks }) => commandBlocks)
      .flatMap((block) => {
        const pastes = this.#pasted.filter((name) => name === nameOf(block)).length;
        const needed = changesSomething(block) ? 2 : 1;
        return pastes >= needed ? [] : [`${page}: ${pastes} of ${needed} pastes of "${block.code.split('\n')[0]}"`];
      });
  }
}

/** @param filter a regular expression for `PAGE: TITLE` */
function select(filter: string): { readonly page: string; readonly drill: Drill }[] {
  return Object.entries(DRILLS_BY_PAGE)
    .flatMap(([page, { drills }]) => drills.map((drill) => ({ page, drill })))
    .filter(({ page, drill }) => new RegExp(filter).test(`${page}: ${drill.title}`));
}
