// Before each start of its worker, `pulsework dev` reports what the saved code does to the local workflow runs.
import { seconds } from '../../../core/base/options.js';
import type { PulseworkConfig } from '../../operations/config.js';
import { rehearseWorkflows } from '../../operations/rehearse/workflows/rehearse-workflows.js';
import { WorkflowHandlers } from '../../operations/workflow-handlers.js';
import { systemEnvironment } from '../../../system/environment.js';
import { systemClock } from '../../../system/system-clock.js';
import type { Cli } from '../cli.js';
import { printFindings } from '../rehearsal-output.js';
import { reportReplaysTo } from '../replay-watchdog.js';

/** Runs in the worker's process. It skips a store that it would have to open for writing, and then close. */
export async function rehearseLocalRuns({ host, out }: Cli, config: PulseworkConfig): Promise<void> {
  if (config.workflows?.store.openReadOnly === undefined) return;
  const { callTimeoutMs = seconds(30) } = config;
  const declared = new WorkflowHandlers(config.workflows, config.workflowCodec).declaredWorkflows;
  const { findings, stored } = await rehearseWorkflows(config, {
    declared,
    runtime: { clock: systemClock, environment: systemEnvironment, callTimeoutMs },
    // No worker is running, so the store may be new. It is not shared, so a stored type that is not declared was removed.
    ownerOf: (type) => (declared.some(({ name }) => name === type) ? 'nobody' : 'this application'),
    supervision: host.parent && reportReplaysTo(host.parent),
  });
  await stored?.close();
  printFindings(
    out,
    findings.filter(({ status }) => status !== 'info'),
  );
}
