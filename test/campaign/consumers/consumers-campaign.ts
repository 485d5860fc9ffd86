// Runs the consumer suite on other versions of Node, and the package on Deno, Bun and Next.js.
import { execFileSync } from 'node:child_process';
import { delimiter } from 'node:path';
import { ConsumerLab, TIMEOUT_MS } from '../../consumer/consumer-lab.js';
import { SETUPS } from '../../consumer/setups.js';
import { postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import type { Campaign } from '../campaign.js';
import { RUNTIME_CHECKS, runCheck } from './other-runtimes.js';

const nodes = (process.env['PULSEWORK_NODES'] ?? '').split(delimiter).filter((path) => path !== '');
const versionOf = (node: string): string => execFileSync(node, ['--version'], { encoding: 'utf8' }).trim();

export const consumersCampaign: Campaign = {
  name: 'consumers',
  says: 'the packed package works in every supported toolchain, on each Node binary in PULSEWORK_NODES, and on Deno, Bun and Next.js',
  defaultRuns: 1,
  runLimitMs: TIMEOUT_MS,
  setUp: async () =>
    nodes.length > 0
      ? postgresMissing()
      : `set PULSEWORK_NODES to the absolute paths of Node 22 and 24, separated by "${delimiter}"`,
  async run() {
    const lab = new ConsumerLab();
    const violations: string[] = [];
    try {
      await lab.prepare();
      for (const node of nodes) {
        for (const setup of SETUPS) {
          const problem = await lab
            .run(setup, node)
            .then((output) => (setup.output.test(output) ? undefined : `printed ${output}`), String);
          if (problem !== undefined) violations.push(`${setup.title} on Node ${versionOf(node)}: ${problem}`);
        }
      }
      const project = await lab.install('runtimes');
      for (const [name, check] of Object.entries(RUNTIME_CHECKS)) {
        const problem = await runCheck(check, project);
        if (problem !== undefined) violations.push(`${name}: ${problem}`);
      }
      return violations;
    } finally {
      lab.remove();
    }
  },
  summary: () =>
    `${SETUPS.length} set-ups on Node ${nodes.map(versionOf).join(' and ')}; ${Object.keys(RUNTIME_CHECKS).join(', ')}`,
};
