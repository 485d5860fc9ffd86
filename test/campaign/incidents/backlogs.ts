// Waits until a subscription has nothing left to deliver, so that the ledger would show a late duplicate.
import type { Site } from './site.js';

export function untilNoBacklog(site: Site, topic: string, subscription: string): Promise<void> {
  return site.until(`an empty backlog of ${topic}`, async () => (await site.backlog(topic, subscription)) === 0);
}
