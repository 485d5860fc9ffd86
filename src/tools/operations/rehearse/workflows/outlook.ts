// Looks past the point where the runs of one version wait. Completed runs show what is still to come.
import { groupBy } from '../../../../core/base/group-by.js';
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { entriesOfKind } from '../../../../core/formats/decoded-entry.js';
import type { Redact } from '../../../../core/outcome/redaction.js';
import { isCommandEntry } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import type { Execution } from '../../../../workflow/execution/execution.js';
import { normalizeReason } from '../../dead-letters/fingerprint.js';
import { findChangedDefaults } from '../projection/changed-defaults.js';
import { findChangedTimers, findShortTimeout, type DefinitionRisk } from '../projection/changed-durations.js';
import {
  replayCompleted,
  replayPatched,
  type CompletedReplay,
  type ReplayContext,
} from '../projection/completed-replay.js';
import { findFutureChanges } from '../projection/future-changes.js';
import { findFutureHarm, findHarmWithoutDonor, type FutureHarm } from '../projection/future-harm.js';
import { recordedKeysOf } from '../projection/run-projection.js';
import { readRuns, type RunSample } from '../projection/run-sample.js';
import { findAbsentFields, storedResultsOf } from '../projection/stored-results.js';
import { MAX_EXAMPLES, displayText } from '../base/tally.js';
import type { RehearsalFinding } from '../base/types.js';
import { findWaitingRisks } from '../projection/waiting-risks.js';
import { findUndeclaredSteps } from './undeclared-steps.js';
import { describeWorkflow } from './workflow-findings.js';
import type { Outlook, VersionUsage } from './workflow-scan.js';

const check = 'workflows';
const MAX_HARMS = 5;
/** A waiting run may fit only some of the completed runs that show a harm. */
const MAX_DONORS_PER_HARM = 3;
const MAX_CHANGES = 10;
const MAX_RUNS_WITHOUT_DONOR = 40;
const MAX_RUNS_EXPLAINED = 10;
const MAX_SUSPECTS = 3;

export interface OutlookContext extends ReplayContext {
  readonly redact: Redact | undefined;
  readonly signal: AbortSignal | undefined;
}

/** @throws store errors, and the reason of the signal */
export async function lookAhead(usage: VersionUsage, sample: RunSample, context: OutlookContext): Promise<Outlook> {
  const { replayer, redact, signal } = context;
  const { waiting } = sample;
  const plain: CompletedReplay[] = [];
  const withDefaults: CompletedReplay[] = [];
  const patched: CompletedReplay[] = [];
  for (const run of withoutRetiredPaths(sample, replayer.workflow.options.patches?.retired ?? [])) {
    signal?.throwIfAborted();
    const replays = await replayCompleted(run, context);
    plain.push(replays.plain);
    withDefaults.push(replays.withDefaults);
    patched.push(await replayPatched(replays.plain, replayer));
  }
  const workflow = describeWorkflow(usage);
  const shown = (ids: readonly string[]): string[] => ids.slice(0, MAX_EXAMPLES).map((id) => displayText(id, redact));
  const runs = (count: number): string =>
    `${usage.runs > waiting.length ? 'at least ' : ''}${pluralizeCount(count, 'run')} of ${workflow}`;
  const findings: RehearsalFinding[] = [];
  const harms = await findHarms([...new Set([...plain, ...withDefaults, ...patched])], waiting, context);
  for (const group of groupBy(harms, ({ text, isCertain }) => `${isCertain} ${normalizeReason(text)}`).values()) {
    const [{ text, isCertain }] = group;
    findings.push({
      check,
      count: group.length,
      examples: shown(group.map(({ id }) => id)),
      status: isCertain ? 'error' : 'warning',
      identity: ['harm', workflow, normalizeReason(text)],
      message: `${runs(group.length)} ${isCertain ? 'would' : 'may'} later ${displayText(text, redact)}`,
      fix: 'make the code accept the values that these runs have stored, or put the change in a new version',
    });
  }
  for (const { kind, text, ids } of (await findFutureChanges(withDefaults, waiting, replayer)).slice(0, MAX_CHANGES)) {
    findings.push({
      check,
      status: 'warning',
      count: ids.length,
      examples: shown(ids),
      identity: ['change', workflow, kind],
      message: `${workflow} has ${pluralizeCount(usage.runs, 'unfinished run')}, and in ${ids.length} of ${pluralizeCount(plain.length, 'completed run')} the new code would ${displayText(text, redact)}`,
      fix: 'if the unfinished runs must keep the old behaviour, put the change in a new version',
    });
  }
  const differing = plain.filter(({ harm, changes, divergence }) => (harm ?? divergence ?? changes[0]) !== undefined);
  // A skipped step looks like a removed one, so it may have caused no finding.
  const suspicious = differing.filter(({ divergence }) => findings.length > 0 || divergence?.skipsRecorded === true);
  const symptoms = { findings, completed: suspicious.map(({ run }) => run) };
  findings.push(...(await suspectFindings(usage, waiting, symptoms, context)));
  for (const { text, ids, fix } of await findWaitingRisks(waiting, plain, context)) {
    findings.push({
      check,
      status: 'warning',
      count: ids.length,
      examples: shown(ids),
      fix,
      identity: ['waiting runs', workflow, text],
      message: `${runs(ids.length)} ${displayText(text, redact)}`,
    });
  }
  const histories = await replayedHistories(waiting, plain, context);
  for (const { text, kind = text, ids, fix } of await findDefinitionRisks(histories, plain, context)) {
    findings.push({
      check,
      status: 'warning',
      count: ids.length,
      examples: shown(ids),
      fix,
      identity: ['definition', workflow, kind],
      message: `${workflow} ${displayText(text, redact)}`,
    });
  }
  const undeclared = findUndeclaredSteps(histories.map(({ execution }) => execution));
  if (undeclared.length > 0) {
    findings.push({
      check,
      status: 'info',
      message: `${workflow} is a saga, but these steps do not say how they are compensated: ${displayText(undeclared.join(', '), redact)}`,
      fix: `give each a "compensate": a function, 'unnecessary' or 'impossible'`,
    });
  }
  const remoteSteps = plain.flatMap(({ outputs }) =>
    outputs.flatMap(({ command, message, subject }) =>
      command?.kind === 'step' && message !== undefined ? [[message.topic.name, subject] as const] : [],
    ),
  );
  const resultSources = [...new Set(waiting.flatMap(storedResultsOf).map(({ source }) => source))];
  return { findings, completedRuns: plain.length, remoteSteps: Object.fromEntries(remoteSteps), resultSources };
}

/** For a version with no run that replays. @throws store errors */
export async function explainBlockedRuns(usage: VersionUsage, context: OutlookContext): Promise<Outlook | undefined> {
  const findings = await suspectFindings(usage, [], { findings: [], completed: [] }, context);
  return findings.length === 0
    ? undefined
    : { findings, completedRuns: 0, remoteSteps: {}, failure: 'they would block' };
}

/** Names the absent fields that may be why runs block or change, unless a finding names them already. */
async function suspectFindings(
  usage: VersionUsage,
  waiting: readonly WorkflowSnapshot[],
  symptoms: { readonly findings: readonly RehearsalFinding[]; readonly completed: readonly WorkflowSnapshot[] },
  { replayer, stored, redact }: OutlookContext,
): Promise<RehearsalFinding[]> {
  const blocking = await readRuns(
    usage.blockingIds.map((id) => ({ name: usage.name, id })),
    stored,
  );
  const runs = [...blocking, ...symptoms.completed].slice(0, MAX_RUNS_EXPLAINED);
  return (await findAbsentFields(runs, [...blocking, ...waiting].flatMap(storedResultsOf), replayer))
    .map((text) => displayText(text, redact))
    .filter((text) => !symptoms.findings.some(({ message }) => message.includes(text)))
    .slice(0, MAX_SUSPECTS)
    .map((text) => ({
      check,
      status: 'warning',
      message: `the runs of ${describeWorkflow(usage)} may behave differently because ${text}`,
      fix: 'if the field is new or renamed, accept the stored form too, or put the change in a new version',
    }));
}

interface ReplayedHistory {
  readonly run: WorkflowSnapshot;
  readonly execution: Execution;
}

async function replayedHistories(
  waiting: readonly WorkflowSnapshot[],
  completed: readonly CompletedReplay[],
  { replayer }: OutlookContext,
): Promise<readonly ReplayedHistory[]> {
  const histories = completed
    .filter(({ divergence }) => divergence === undefined)
    .map(({ run, projection: { execution } }) => ({ run, execution }));
  for (const run of waiting) histories.push({ run, execution: (await replayer.replay(run)).execution });
  return histories;
}

async function findDefinitionRisks(
  histories: readonly ReplayedHistory[],
  completed: readonly CompletedReplay[],
  { replayer }: OutlookContext,
): Promise<DefinitionRisk[]> {
  const finished = completed.map(({ run }) => run);
  return [
    ...findChangedTimers(histories),
    ...findShortTimeout(finished, replayer.workflow.options.timeoutMs),
    ...(await findChangedDefaults(histories)),
  ];
}

/** Returns at most one harm for each waiting run. */
async function findHarms(
  replays: readonly CompletedReplay[],
  waiting: readonly WorkflowSnapshot[],
  context: OutlookContext,
): Promise<FutureHarm[]> {
  const { replayer, stored, signal } = context;
  const harmById = new Map<string, FutureHarm>();
  const unharmed = (): WorkflowSnapshot[] => waiting.filter(({ record }) => !harmById.has(record.id));
  const harmed = replays.filter(({ harm }) => harm !== undefined);
  for (const group of [...groupBy(harmed, ({ harm = '' }) => normalizeReason(harm)).values()].slice(0, MAX_HARMS)) {
    for (const completed of group.slice(0, MAX_DONORS_PER_HARM)) {
      signal?.throwIfAborted();
      for (const found of await findFutureHarm(completed, unharmed(), context)) harmById.set(found.id, found);
    }
  }
  const paths = replays.map(({ run }) => new Set(recordedKeysOf(run)));
  const hasDonor = (keys: readonly string[]): boolean => paths.some((path) => keys.every((key) => path.has(key)));
  for (const run of unharmed()
    .filter((each) => !hasDonor(recordedKeysOf(each)))
    .slice(0, MAX_RUNS_WITHOUT_DONOR)) {
    const text = await findHarmWithoutDonor(run, replayer, (name) => stored.versions(name));
    if (text !== undefined) harmById.set(run.record.id, { id: run.record.id, text, isCertain: false });
  }
  return [...harmById.values()];
}

/** A run from before a patch took a path that no waiting run can take once the patch is retired. */
function withoutRetiredPaths({ waiting, completed }: RunSample, retired: readonly string[]): WorkflowSnapshot[] {
  const taken = [...waiting, ...completed].flatMap(({ journal }) => entriesOfKind(journal, 'patch'));
  const isBefore = ({ record, journal }: WorkflowSnapshot, patch: string): boolean =>
    !entriesOfKind(journal, 'patch').some(({ name }) => name === patch) &&
    !journal.some((entry) => isCommandEntry(entry) && entry.command === 'patched' && entry.name === patch) &&
    taken.every(({ name, atMs }) => name !== patch || record.createdMs <= atMs);
  return completed.filter((run) => !retired.some((patch) => isBefore(run, patch)));
}
