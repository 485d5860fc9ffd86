// Compares the tables of the new release with those of the running workers.
import { COMPACTION_SUBSCRIPTION } from '../../core/message/subscription-spec.js';
import { existingTopics } from './live-subscriptions.js';
import type { TrafficContext } from './lost-consumers.js';
import type { RehearsalFinding } from './types.js';

const check = 'handlers';

export async function tableChangeFindings({ live, inspection }: TrafficContext): Promise<RehearsalFinding[]> {
  const running = new Set(live.ownReports.flatMap(({ tables = [] }) => tables.map(({ topic }) => topic)));
  const declared = inspection.start.tables.map(({ topic }) => topic);
  const findings = [...running]
    .filter((topic) => !declared.includes(topic))
    .map((topic): RehearsalFinding => ({
      check,
      status: 'warning',
      message: `table ${topic} is removed, but its subscription "${COMPACTION_SUBSCRIPTION}" would stay, and retains every message unless the topic is compacted`,
      fix: `if no other application has this table, run after the rollout: pulsar-admin topics unsubscribe -s ${COMPACTION_SUBSCRIPTION} ${topic}`,
    }));
  for (const topic of declared.filter((each) => !running.has(each))) {
    const exists = (await existingTopics([topic], inspection)).length > 0;
    // Without a worker's status, only the missing subscription shows that a table is new.
    const mayBeOld = exists && (live.compactedTopics.has(topic) || !live.topics.includes(topic) || !live.hasStatistics);
    if (live.ownReports.length === 0 && mayBeOld) continue;
    if (!exists && live.ownWorkers.size === 0) continue;
    const risk = exists
      ? 'lacks every key whose last value the broker has already deleted'
      : 'would be empty, because its topic does not exist';
    findings.push({
      check,
      status: 'warning',
      message: `table ${topic} is new, and ${risk}`,
      fix: 'unless the topic has always been compacted or retained, run "pulsework provision" and then publish every key',
    });
  }
  return findings;
}
