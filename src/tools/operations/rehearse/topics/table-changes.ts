// Compares the tables of the new release with those of the running workers, and with the policies of their topics.
import { COMPACTION_SUBSCRIPTION } from '../../../../core/message/subscription-spec.js';
import type { WireTransport } from '../../../../pulsar/client/wire-transport.js';
import type { Finding } from '../../doctor/finding.js';
import { readTableRisks, unreadPoliciesFinding } from '../../doctor/table-risks.js';
import type { Inspection } from '../../messages/inspection.js';
import { existingTopics } from '../base/live-subscriptions.js';
import type { TrafficContext } from './lost-consumers.js';
import type { PartialReport, RehearsalFinding } from '../base/types.js';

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

/** Only warnings, because the running release has the same policies. The embedded broker has none. */
export async function checkTablePolicies(inspection: Inspection): Promise<PartialReport> {
  const inspector = (inspection.transport as Partial<Pick<WireTransport, 'client'>>).client?.inspector;
  const findings: RehearsalFinding[] = [];
  const notChecked: string[] = [];
  if (inspector === undefined) return { findings, notChecked };
  // A topic that does not exist has no keys to lose.
  for (const topic of await existingTopics(
    inspection.start.tables.map((each) => each.topic),
    inspection,
  )) {
    const risks = await readTableRisks(topic, inspector).catch((error: unknown): Finding[] => [
      { ...unreadPoliciesFinding(topic, error), status: 'skipped' },
    ]);
    for (const { status, message, fix } of risks) {
      if (status === 'skipped') notChecked.push(`the policies of a table: ${message}`);
      else findings.push({ check, status: 'warning', message, fix });
    }
  }
  return { findings, notChecked };
}
