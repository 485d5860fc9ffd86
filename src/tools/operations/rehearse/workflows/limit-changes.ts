// Compares each added or lowered limit of a workflow with the load that its stored runs show.
import { toError } from '../../../../core/base/errors.js';
import { formatDuration } from '../../../../core/base/format-duration.js';
import { groupBy } from '../../../../core/base/group-by.js';
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import type { Redact } from '../../../../core/outcome/redaction.js';
import type { WorkflowRecord } from '../../../../ports/workflow/workflow-store.js';
import { isLimited, type WorkflowLimit } from '../../../../workflow/define/limit-options.js';
import { validateStoredValue, type DeclaredWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import { isSlower, type LimitScope } from '../../../../workflow/limits/live-limits.js';
import type { PresenceEntry, ReleaseTrait } from '../../../../workflow/rollouts/presence-entries.js';
import type { StoredWorkflows } from '../base/stored-workflows.js';
import { displayText } from '../base/tally.js';
import type { PartialReport, RehearsalFinding } from '../base/types.js';

/** Of the latest runs, and again of the running ones. */
const MAX_RUNS_LISTED = 1_000;

interface Span {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** A failure here fails no rehearsal. */
export async function checkLimitChanges(
  names: readonly string[],
  stored: StoredWorkflows,
  nowMs: number,
  redact: Redact | undefined,
): Promise<PartialReport> {
  const findings: RehearsalFinding[] = [];
  const notChecked: string[] = [];
  // The limits of the newest version apply to all runs.
  for (const workflow of names.flatMap((name) => stored.versions(name)[0] ?? [])) {
    const subject = `workflow ${JSON.stringify(workflow.name)}`;
    try {
      for (const scope of ['type', 'perKey'] as const) {
        for (const [setting, evidence] of await findExceededLimits(workflow, scope, stored, nowMs)) {
          findings.push({
            check: 'workflows',
            status: 'warning',
            message: `new runs of ${subject} would queue, because ${setting}, and ${evidence}`,
            identity: [subject, setting],
            fix: 'raise the limit, unless runs should wait; "concurrency" also counts the runs that sleep or wait',
          });
        }
      }
    } catch (error) {
      notChecked.push(`the limits of ${subject}, because ${displayText(toError(error).message, redact)}`);
    }
  }
  return { findings, notChecked };
}

type ExceededLimit = readonly [setting: string, evidence: string];

async function findExceededLimits(
  workflow: DeclaredWorkflow,
  scope: LimitScope,
  stored: StoredWorkflows,
  nowMs: number,
): Promise<ExceededLimit[]> {
  const limit = await readTightenedLimit(workflow, scope, stored);
  if (!isLimited(limit)) return [];
  const groups = (await readRunsByKey(workflow, scope, stored)).map((runs) =>
    runs.map(spanOf).filter(({ fromMs }) => fromMs <= nowMs),
  );
  const [option, ofKey] = scope === 'type' ? ['limits', ''] : ['limits.perKey', ' of one key'];
  const { concurrency = Infinity, rate } = limit;
  const texts: ExceededLimit[] = [];
  const unfinished = Math.max(...groups.map(mostAtOnce));
  if (unfinished > concurrency) {
    texts.push([
      `"${option}.concurrency" is ${concurrency}`,
      `${pluralizeCount(unfinished, 'run')}${ofKey} were unfinished at once`,
    ]);
  }
  if (rate === undefined) return texts;
  const periodOf = ({ fromMs }: Span): Span => ({ fromMs, untilMs: fromMs + rate.perMs });
  const started = Math.max(...groups.map((spans) => mostAtOnce(spans.map(periodOf))));
  if (started > rate.limit) {
    texts.push([
      `"${option}.rate" is ${rate.limit} per ${formatDuration(rate.perMs)}`,
      `${pluralizeCount(started, 'run')}${ofKey} started within that time`,
    ]);
  }
  return texts;
}

/** Returns the parts of a limit that are stricter than in the release that was deployed last. */
async function readTightenedLimit(
  { name, options: { limits } }: DeclaredWorkflow,
  scope: LimitScope,
  stored: StoredWorkflows,
): Promise<WorkflowLimit> {
  const limit = scope === 'type' ? limits : limits?.perKey;
  if (limit === undefined) return {};
  const entries = await stored.records.sharedList<PresenceEntry>('releases', name).read();
  const traits = entries.map(({ trait }) => JSON.parse(trait) as ReleaseTrait);
  const running = traits.findLast((trait) => trait.kind === 'limits')?.[scope] ?? {};
  const { concurrency = Infinity, rate } = limit;
  return {
    concurrency: concurrency < (running.concurrency ?? Infinity) ? concurrency : undefined,
    rate: isSlower(rate, running.rate) ? rate : undefined,
  };
}

/** Returns the runs that count against the same limit together. */
async function readRunsByKey(
  { name, options }: DeclaredWorkflow,
  scope: LimitScope,
  { records: { runs } }: StoredWorkflows,
): Promise<WorkflowRecord[][]> {
  const byId = new Map<string, WorkflowRecord>();
  for (const status of [undefined, 'running'] as const) {
    const filter = { name, status, order: 'newest', limit: MAX_RUNS_LISTED } as const;
    for (const run of await (scope === 'type' ? runs.listOutlines(filter) : runs.list(filter))) byId.set(run.id, run);
  }
  if (scope === 'type') return [[...byId.values()]];
  const keyed: { readonly key: string; readonly run: WorkflowRecord }[] = [];
  for (const run of byId.values()) {
    const input = await validateStoredValue(options.input, run.input);
    if ('value' in input) keyed.push({ key: options.limits?.perKey?.key(input.value) ?? '', run });
  }
  return [...groupBy(keyed, ({ key }) => key).values()].map((group) => group.map(({ run }) => run));
}

/** A workflow keeps its slot through `continueAsNew`, and has none before a delayed start or a retry. */
function spanOf({ run, runOffset = 0, createdMs, runStartedMs, retriedMs, endedMs }: WorkflowRecord): Span {
  return { fromMs: run - runOffset === 1 ? runStartedMs : (retriedMs ?? createdMs), untilMs: endedMs ?? Infinity };
}

function mostAtOnce(spans: readonly Span[]): number {
  const overlapping = (atMs: number): number =>
    spans.filter(({ fromMs, untilMs }) => fromMs <= atMs && atMs < untilMs).length;
  return Math.max(0, ...spans.map(({ fromMs }) => overlapping(fromMs)));
}
