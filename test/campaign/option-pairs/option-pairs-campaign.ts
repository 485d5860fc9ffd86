// Each seed covers every pair of options with other applications, and so reaches further triples than the test does.
import type { Campaign } from '../campaign.js';
import { failuresOf, generateApplications } from './check.js';
import { throughCommands, throughProcesses } from './commands.js';
import { throughNest, throughStartApplication, throughTestKit } from './entry-points.js';

let checked = 0;

export const optionPairsCampaign: Campaign = {
  name: 'option-pairs',
  says: 'applications that cover every pair of options give the same results from every entry point',
  defaultRuns: 10,
  runLimitMs: 900_000,
  async run(seed) {
    process.env['PULSEWORK_LOG_LEVEL'] ??= 'silent';
    const applications = generateApplications(seed % 2 === 0 ? 'decorator' : 'function', seed);
    checked += applications.length;
    const failures: string[] = [];
    for (const entryPoint of [throughStartApplication, throughTestKit, throughNest, throughCommands]) {
      failures.push(...(await failuresOf(applications, entryPoint)).map((text) => `${entryPoint.name}: ${text}`));
    }
    return [...failures, ...(await failuresOf(applications.slice(0, 2), throughProcesses))];
  },
  summary: () => `${checked} applications`,
};
