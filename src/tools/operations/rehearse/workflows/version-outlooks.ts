// Examines a sample of the runs of each version that has unfinished ones. A failure here fails no rehearsal.
import { minutes } from '../../../../core/base/options.js';
import { toError } from '../../../../core/base/errors.js';
import type { Redact } from '../../../../core/outcome/redaction.js';
import { takenStartIds } from '../../../../workflow/storage/events/event-ids.js';
import type { Inspection } from '../../messages/inspection.js';
import { SentMessages } from '../projection/earlier-outputs.js';
import { explainBlockedRuns, lookAhead, type OutlookContext } from './outlook.js';
import { readRunSample, type RunSample } from '../projection/run-sample.js';
import type { RunJudge } from './run-verdict.js';
import { withinCallTimeout, type StoredWorkflows } from '../base/stored-workflows.js';
import { MAX_EXAMPLES, displayText } from '../base/tally.js';
import type { Receivers } from '../identities/trigger-ids.js';
import { describeWorkflow } from './workflow-findings.js';
import type { Outlook, ScanOptions, ScanState, VersionUsage } from './workflow-scan.js';

/** Ends the wait for a resolver or a schema that never answers. */
const OUTLOOK_TIMEOUT_MS = minutes(2);

export interface OutlookOptions extends ScanOptions, Pick<OutlookContext, 'mayLackSetup'> {
  readonly judge: RunJudge;
  readonly stored: StoredWorkflows;
  /** Undefined without a broker. */
  readonly inspection: Inspection | undefined;
}

/** Sets the `outlook` of the versions. @returns the receivers of events among the sampled runs, by workflow */
export async function addOutlooks(state: ScanState, options: OutlookOptions): Promise<ReadonlyMap<string, Receivers>> {
  const { stored, signal, supervision, names, workflows } = options;
  const receivers = new Map(names.map((name) => [name, new Map<string, string>()]));
  for (const usage of state.versions.filter(({ runs, endlessRuns }) => runs > 0 && endlessRuns === 0)) {
    try {
      const sample = await readRunSample(usage, usage.waitingIds, stored);
      for (const run of [...sample.completed, ...sample.waiting]) {
        for (const eventId of takenStartIds(run)) receivers.get(usage.name)?.set(eventId, run.record.id);
      }
      if (usage.outlook !== undefined) continue;
      // If this process hangs, the next one finds this outlook.
      usage.outlook = endlessOutlook(usage);
      await supervision?.onReplay(structuredClone(state));
      usage.outlook = await outlookOf(usage, sample, options);
    } catch (error) {
      signal?.throwIfAborted();
      const failure = displayText(toError(error).message, workflows.redact);
      usage.outlook = { findings: [], completedRuns: 0, remoteSteps: {}, failure };
    }
  }
  return receivers;
}

async function outlookOf(
  usage: VersionUsage,
  sample: RunSample,
  options: OutlookOptions,
): Promise<Outlook | undefined> {
  const { judge, stored, inspection, signal, clock, workflows, mayLackSetup } = options;
  const replayer = await judge.replayerOf(usage);
  // A version that is gone has a finding of its own.
  if (replayer === undefined) return undefined;
  const sinceMs = Math.min(clock.now(), ...sample.completed.map(({ record }) => record.runStartedMs));
  const sent = inspection && new SentMessages(inspection, usage.name, sinceMs);
  const context = { replayer, stored, sent, signal, mayLackSetup, redact: workflows.redact };
  const looking = sample.waiting.length === 0 ? explainBlockedRuns(usage, context) : lookAhead(usage, sample, context);
  return withinCallTimeout('replaying the completed runs', looking, { clock, callTimeoutMs: OUTLOOK_TIMEOUT_MS });
}

function endlessOutlook(usage: VersionUsage): Outlook {
  const message = `the code of ${describeWorkflow(usage)} never ended or crashed the process at a point that its unfinished runs have yet to reach`;
  const fix = 'look for a loop that awaits no flow call';
  return {
    findings: [{ check: 'workflows', status: 'warning', message, fix }],
    completedRuns: 0,
    remoteSteps: {},
    failure: 'a replay never ended',
  };
}

/** Names the versions whose future no completed run has shown, and the stored results that a step may read. */
export function versionsNotChecked({ versions }: ScanState, redact: Redact | undefined): string[] {
  return versions.flatMap(({ outlook, ...usage }) => {
    if (outlook === undefined) return [];
    if (outlook.completedRuns > 0) {
      const { resultSources: sources = [] } = outlook;
      if (sources.length === 0) return [];
      const shown = displayText(sources.slice(0, MAX_EXAMPLES).join(', '), redact);
      const more = sources.length > MAX_EXAMPLES ? ` and ${sources.length - MAX_EXAMPLES} more` : '';
      return `whether later steps of ${describeWorkflow(usage)} can still read the stored results of ${shown}${more}`;
    }
    const reason = outlook.failure ?? 'that version has no completed run to compare with';
    return `what the unfinished runs of ${describeWorkflow(usage)} will do with their stored values, because ${reason}`;
  });
}
