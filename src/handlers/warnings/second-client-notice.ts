// Logs which features of a worker on the official client use the built-in client.
import type { StartPlan } from '../plan/start-checks.js';

const NOTICE = 'subscriptions and publishes use the official client; the listed features use the built-in client';

export function logSecondClient({ options, plans, tables, plugins }: StartPlan): void {
  if (options.transport.readerTransport === undefined) return;
  const hasStatus = options.status !== false;
  const features: string[] = [];
  if (hasStatus) features.push('status');
  if (hasStatus && plugins.some(({ name }) => name === 'dashboard')) features.push('dashboard');
  if (tables.length > 0) features.push('tables');
  if (plans.some(({ isBroadcast }) => isBroadcast)) features.push('broadcasts');
  if (features.length > 0) options.logger.info(NOTICE, { features });
}
