// One operator process: runs `pulsework find` or `pulsework replay`, and prints the result and its peak memory.
import { writeSync } from 'node:fs';
import { addFindCommand } from '../../../src/tools/cli/commands/find.js';
import { addReplayCommand } from '../../../src/tools/cli/commands/replay.js';
import { defineHandler, success, topic } from '../../../src/index.js';
import { runCli } from '../../support/fixtures/run-cli.js';

const [serviceUrl = '', adminUrl = '', source = '', ...args] = process.argv.slice(2);
let sum = 0;
const index = defineHandler({
  name: 'index',
  source: topic<{ n: number }>(source),
  subscription: 'index',
  handle({ payload }) {
    sum += payload.n;
    return success();
  },
});

const startMs = performance.now();
const { code, stdout, stderr } = await runCli([...args, '--json'], {
  config: { handlers: [index] },
  env: { PULSAR_URL: serviceUrl, PULSAR_ADMIN_URL: adminUrl },
  commands: [addFindCommand, addReplayCommand],
});
if (code !== 0) throw new Error(`exit code ${code}: ${stderr}`);
const megabytes = (process.resourceUsage().maxRSS * 1024) / 1e6;
const result: unknown = JSON.parse(stdout);
writeSync(1, JSON.stringify({ result, sum, megabytes, durationMs: performance.now() - startMs }));
