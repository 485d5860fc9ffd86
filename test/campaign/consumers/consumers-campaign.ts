// Creates a new project with each package manager from each source, and runs the package on Deno, Bun and Next.js.
import { pathToFileURL } from 'node:url';
import { ConsumerLab } from '../../consumer/consumer-lab.js';
import { checkImage, checkScripts, createProject, type Manager } from '../../consumer/new-project.js';
import { postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import type { Campaign } from '../campaign.js';
import { NewestLab } from '../newest/newest-lab.js';
import { RUNTIME_CHECKS, runCheck } from './other-runtimes.js';

const MANAGERS: readonly Manager[] = ['npm', 'pnpm'];

export const consumersCampaign: Campaign = {
  name: 'consumers',
  says: 'a new project works with npm and pnpm, from the tarball and from git, and the package runs on Deno, Bun and Next.js',
  defaultRuns: 1,
  runLimitMs: 3_600_000,
  setUp: async () => postgresMissing(),
  async run() {
    const lab = new NewestLab(undefined);
    try {
      return [...(await tryNewProjects(lab)), ...(await tryRuntimes(await lab.packed()))];
    } finally {
      lab.remove();
    }
  },
  summary: () => `new projects with ${MANAGERS.join(' and ')}; ${Object.keys(RUNTIME_CHECKS).join(', ')}`,
};

/** @returns the failures */
async function tryNewProjects(lab: NewestLab): Promise<string[]> {
  await lab.installNewestNpm();
  lab.linkPnpm();
  const sources = { 'the tarball': await lab.packed(), git: `git+${pathToFileURL(await lab.repository()).href}` };
  const violations: string[] = [];
  for (const manager of MANAGERS) {
    for (const [name, source] of Object.entries(sources)) {
      try {
        const project = await createProject(lab, manager, source);
        await checkScripts(lab, manager, project);
        await checkImage(lab, project);
      } catch (error) {
        violations.push(`a new project with ${manager} from ${name}: ${String(error)}`);
      }
    }
  }
  return violations;
}

/** @returns the failures */
async function tryRuntimes(tarball: string): Promise<string[]> {
  const lab = new ConsumerLab(tarball);
  const violations: string[] = [];
  try {
    const project = await lab.install('runtimes');
    for (const [name, check] of Object.entries(RUNTIME_CHECKS)) {
      const problem = await runCheck(check, project);
      if (problem !== undefined) violations.push(`${name}: ${problem}`);
    }
    return violations;
  } finally {
    lab.remove();
  }
}
