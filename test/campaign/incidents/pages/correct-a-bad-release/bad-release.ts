// The beginning that the drills of docs/guides/incidents/roll-back.md share.
import type { PricedWorkflow } from '../../services/priced-orders.js';
import type { Site } from '../../site.js';

export const service = new URL('../../services/priced-orders.ts', import.meta.url);

/** The release misprices each id that begins with `high` or `low`. @returns a time before its start */
export async function deployBadRelease(site: Site, workflow: PricedWorkflow): Promise<string> {
  const since = new Date().toISOString();
  site.env['WORKFLOW'] = workflow;
  await site.startWorker();
  return since;
}
