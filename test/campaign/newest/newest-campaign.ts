// `newest`: a user's first hour with the newest npm, compiler and peers. It pins nothing, so that it finds their changes.
import { resolve } from 'node:path';
import { toError } from '../../../src/core/base/errors.js';
import { postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import type { Campaign, Choices } from '../campaign.js';
import { CASES } from './cases.js';
import { NewestLab } from './newest-lab.js';

class NewestCampaign implements Campaign {
  readonly name = 'newest';
  readonly says = "the manual's installs, the tutorial and a user's own projects work with the newest npm and peers";
  readonly defaultRuns = 1;
  readonly runLimitMs = 3_600_000;
  /** `tarball` tests another build. */
  readonly choices = { case: ['all', ...Object.keys(CASES)], tarball: [] };
  #lab: NewestLab | undefined;
  readonly #passed: string[] = [];

  async setUp({ tarball }: Choices): Promise<string | undefined> {
    this.#lab = new NewestLab(tarball ? resolve(tarball) : undefined);
    try {
      await this.#lab.installNewestNpm();
    } catch (error) {
      return `the newest npm did not install, and may need a newer Node than ${process.version}: ${toError(error).message}`;
    }
    return postgresMissing();
  }

  /** Equal for all seeds. */
  async run(_seed: number, _minutes: number, choices: Choices): Promise<readonly string[]> {
    const violations: string[] = [];
    for (const [name, runCase] of Object.entries(CASES)) {
      if (choices['case'] !== 'all' && choices['case'] !== name) continue;
      try {
        await runCase(this.#lab!);
        this.#passed.push(name);
      } catch (error) {
        violations.push(`${name}: ${toError(error).message}`);
      }
    }
    return violations;
  }

  summary(): string {
    const versions = [...(this.#lab?.versions ?? [])].map(([name, version]) => `${name} ${version}`);
    return `passed ${this.#passed.join(', ') || 'no case'} with Node ${process.version}, ${versions.join(', ')}`;
  }

  async tearDown(): Promise<void> {
    this.#lab?.remove();
  }
}

export const newestCampaign: Campaign = new NewestCampaign();
