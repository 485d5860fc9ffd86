// Advises retention for the inputs that need acknowledged messages. A command must not shorten a longer time.
import { enableRetentionCommand } from './admin-commands.js';
import { createFinding, createNote, type Finding } from './finding.js';
import type { TopicPolicies } from './topic-policies.js';
import { isBroadcastSource, namespaceOf, type TopicUse } from './topic-uses.js';

const LAG_TIME = '1h';
const REPLAY_TIME = '7d';

/** @param allUses every use of the application, because a topic has one retention time for all of them */
export function* missingRetentionFindings(
  use: TopicUse,
  policies: TopicPolicies,
  allUses: readonly TopicUse[],
): Generator<Finding> {
  const { topic, role, handler } = use;
  if ((policies.retention?.retentionTimeInMinutes ?? 0) !== 0) return;
  const isKnown = policies.retention !== undefined && policies.isPartlyDenied !== true;
  const isReplayable = allUses.some(
    (each) => each.topic === topic && each.role === 'source' && !isBroadcastSource(each),
  );
  const command = enableRetentionCommand(topic, isReplayable ? REPLAY_TIME : LAG_TIME);
  if (isBroadcastSource(use)) {
    const message = `${topic} has no retention, so the broadcast "${handler}" can miss messages while it reconnects`;
    const fix = isKnown ? command : `check the topic's retention as an administrator; if it has none, run: ${command}`;
    yield createFinding('retention', 'warning', message, fix);
  } else if (isKnown && role === 'table') {
    // Only a note, because a table that keeps up with its topic needs no retention.
    const risk = `table ${topic} can miss updates if a worker falls far behind, because the topic has no retention`;
    yield createNote('retention', `${risk}; run: ${command}`);
  } else if (isKnown && role === 'source') yield replayNote(topic, policies);
}

function replayNote(topic: string, policies: TopicPolicies): Finding {
  const need = '"find" and "replay" need retention, without which Pulsar deletes acknowledged messages';
  const restore = 'a database restore needs it for at least the age of the oldest backup that you would use';
  return createNote(
    'retention',
    `${need}; ${restore}; to keep them for a week, run: ${replayRetentionCommand(topic, policies)}`,
  );
}

/** If only the topic has turned retention off, the namespace's command could shorten that of all its other topics. */
export function replayRetentionCommand(topic: string, { inheritedRetention }: TopicPolicies): string {
  return inheritedRetention?.retentionTimeInMinutes === 0
    ? `pulsar-admin namespaces set-retention --time ${REPLAY_TIME} --size -1 ${namespaceOf(topic)}`
    : enableRetentionCommand(topic, REPLAY_TIME);
}
