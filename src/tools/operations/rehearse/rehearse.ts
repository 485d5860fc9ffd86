// Reports what would happen if a release took over now. It changes nothing.
import { toDate } from '../../../core/base/temporal.js';
import { assertTimeUnits } from '../../../core/handler/mistaken-time.js';
import { ConfigurationError, PulseworkError, toError } from '../../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import { hours } from '../../../core/base/options.js';
import type { Transport } from '../../../ports/transport.js';
import { planStart } from '../../../handlers/plan/start-checks.js';
import { redactAndTruncate } from '../../../handlers/status/display-text.js';
import type { DeclaredWorkflow } from '../../../workflow/define/runnable-workflow.js';
import { EVENT_SUBSCRIPTION } from '../../../workflow/events/event-message.js';
import { defineConfig, runtimeOptionsOf, type PulseworkConfig } from '../config.js';
import { dateOption } from '../dead-letters/query.js';
import { Inspection } from '../messages/inspection.js';
import { isDenied } from '../missing-grant.js';
import { resolveSelection } from '../selection.js';
import { WorkflowHandlers } from '../workflow-handlers.js';
import { isUnacceptedWarning, withAcceptance } from './base/acceptance.js';
import { checkBindings } from './workflows/binding-findings.js';
import { handlerFindings, ownerOfWorkflowType } from './topics/handler-findings.js';
import { readLiveSubscriptions, type LiveSubscriptions } from './base/live-subscriptions.js';
import type { TrafficContext } from './topics/lost-consumers.js';
import { lostProducerFindings, unansweredStepFindings } from './topics/lost-producers.js';
import { checkMessages, type MessageCheck } from './topics/message-findings.js';
import { createIntakeChecks } from './topics/message-judge.js';
import { countRetained } from './base/message-sample.js';
import { namespaceFindings } from './topics/namespace-findings.js';
import { checkSchemas } from './topics/registry-findings.js';
import { rehearseWorkflows } from './workflows/rehearse-workflows.js';
import { selectionFindings } from './topics/selection-findings.js';
import { checkTablePolicies, tableChangeFindings } from './topics/table-changes.js';
import { checkTableValues } from './topics/table-findings.js';
import { failedCheck } from './base/tally.js';
import { TopicTraffic } from './base/topic-traffic.js';
import { triggerFindings } from './topics/trigger-findings.js';
import type { PartialReport, Rehearsal, RehearsalFinding, RehearseOptions } from './base/types.js';
import type { ReplaySupervision, VersionUsage } from './workflows/workflow-scan.js';

const DEFAULT_SAMPLE = 10_000;
const DEFAULT_RECENT_MS = hours(24);
const STATUS_ORDER: readonly RehearsalFinding['status'][] = ['error', 'unchecked', 'warning', 'info'];
const NEVER_CHECKED = ['the code inside steps and handlers', "the application's own database migrations"];
const CONNECTION_CODES: readonly string[] = ['CONNECTION_LOST', 'AUTHENTICATION_FAILED', 'NOT_ALLOWED'];

const REHEARSE_OPTIONS = {
  sample: option.positiveInteger(),
  since: dateOption,
  accept: option.satisfying(
    'an array of strings',
    (value) => Array.isArray(value) && value.every((each) => typeof each === 'string'),
  ),
  strict: option.boolean(),
  signal: option.checkedSeparately(),
  onProgress: option.function(),
} satisfies OptionTable<RehearseOptions>;

/**
 * Checks a new release against the stored workflows, the retained messages, the registered schemas and the running
 * workers. It runs no handler or step, and writes nothing. Workflow methods replay in this process, so only the
 * `pulsework rehearse` command survives one that loops without ever awaiting a `flow` call.
 *
 * Every unfinished run is replayed. The other checks use samples:
 * - Up to 100 of each version's latest 1,000 completed runs, without retries, forks and histories above 1 MiB.
 * - The latest 10,000 messages of a topic, to find a changed message.
 * - The latest 200 acknowledged messages, to find changed ids and keys.
 *
 * Renamed fields are found only with a validator that reveals its fields, such as Zod 4 or Valibot. Plugins and
 * `onStart` do not run. Without the admin API, the schema compatibility strategy is taken to be `FULL`.
 * @throws ConfigurationError listing every problem with the config; the reason of `signal`.
 * @example
 * const { ok, findings } = await rehearse(config, wireFromEnv(config.connection));
 */
export function rehearse(
  config: PulseworkConfig,
  transport: Transport,
  options: RehearseOptions = {},
): Promise<Rehearsal> {
  return rehearseSupervised(config, transport, options, undefined);
}

export async function rehearseSupervised(
  config: PulseworkConfig,
  transport: Transport,
  options: RehearseOptions,
  supervision: ReplaySupervision | undefined,
): Promise<Rehearsal> {
  assertValidOptions('rehearse', REHEARSE_OPTIONS, options);
  const { sample = DEFAULT_SAMPLE, since, accept = [], strict = false, signal, onProgress } = options;
  const application = runtimeOptionsOf(defineConfig(config), transport);
  const { declaredWorkflows: declared, allHandlers } = new WorkflowHandlers(config.workflows, config.workflowCodec);
  const start = planStart({ ...application, handlers: [...application.handlers, ...allHandlers] });
  assertTimeUnits('rehearse', { since }, start.options.clock);
  const selection = resolveSelection(config);
  if (!('listTopics' in transport)) {
    throw new ConfigurationError([
      `the ${transport.name} transport cannot browse messages; use wire() from pulsework/wire`,
    ]);
  }
  const inspection = new Inspection(start, signal);
  const findings: RehearsalFinding[] = [];
  const live = await readLiveSubscriptions(inspection).catch(
    (error: unknown) => void findings.push(brokerFailure(error)),
  );
  const workflows = await rehearseWorkflows(config, {
    declared,
    signal,
    onProgress,
    supervision,
    inspection: live && inspection,
    runtime: start.options,
    ownerOf: (name) => ownerOfWorkflowType(name, live, inspection),
  });
  const { stored, runs, schedules, versions, receiversByWorkflow } = workflows;
  const reports: PartialReport[] = [{ findings, notChecked: NEVER_CHECKED }, workflows];
  const completedRuns = versions.reduce((sum, { outlook }) => sum + (outlook?.completedRuns ?? 0), 0);
  let checked: Rehearsal['checked'] = { runs, completedRuns, schedules, schemas: 0, subscriptions: 0, topics: [] };
  try {
    signal?.throwIfAborted();
    reports.push(
      await optionalCheck('the dependencies of the classes', () => checkBindings(config, start), inspection),
    );
    if (live !== undefined) {
      findings.push(...triggerFindings(live, inspection, declared, versions));
      findings.push(...selectionFindings(selection, live, inspection));
      const intakeChecks = stored === undefined ? new Map() : createIntakeChecks(declared, stored);
      const sinceMs = toDate(since)?.getTime() ?? inspection.clock.now() - DEFAULT_RECENT_MS;
      const context = { live, inspection, traffic: new TopicTraffic(inspection, sinceMs) };
      const deps = { ...context, intakeChecks, sample, sinceMs, onProgress, stored, receiversByWorkflow };
      const broker = await checkBroker(config, deps);
      checked = { ...checked, ...broker.checked };
      reports.push(broker, ...(await checkTopicChanges(declared, versions, context)));
    }
  } finally {
    await stored?.close();
  }
  signal?.throwIfAborted();
  const reported = sortFindings(reports.flatMap((each) => each.findings).map((each) => withAcceptance(each, accept)));
  const notChecked = [...new Set(reports.flatMap((each) => each.notChecked))];
  const ok = !reported.some((each) => failsRehearsal(each) || (strict && isUnacceptedWarning(each)));
  return { ok, findings: reported, checked, notChecked };
}

export function failsRehearsal({ status }: RehearsalFinding): boolean {
  return status === 'error' || status === 'unchecked';
}

export function sortFindings(findings: readonly RehearsalFinding[]): RehearsalFinding[] {
  const rank = ({ status }: RehearsalFinding): number => STATUS_ORDER.indexOf(status);
  return findings.toSorted((a, b) => rank(a) - rank(b) || (b.count ?? 0) - (a.count ?? 0));
}

async function checkBroker(
  config: PulseworkConfig,
  deps: MessageCheck & TrafficContext,
): Promise<PartialReport & { readonly checked?: Partial<Rehearsal['checked']> }> {
  const { inspection, live, sample } = deps;
  const findings = removedStoreFindings(config, live);
  try {
    findings.push(...(await handlerFindings(deps, (topic) => countRetained(topic, sample, inspection))));
    const schemas = await checkSchemas(config, live, inspection);
    findings.push(...schemas.findings);
    const { topics, notChecked, ...messages } = await checkMessages(deps);
    findings.push(...messages.findings, ...(await checkTableValues(inspection)));
    const subscriptions = [...live.sourcesByPlan.values()].flat().length;
    return { findings, notChecked, checked: { schemas: schemas.count, subscriptions, topics } };
  } catch (error) {
    return { findings: [...findings, brokerFailure(error)], notChecked: [] };
  }
}

async function checkTopicChanges(
  declared: readonly DeclaredWorkflow[],
  versions: readonly VersionUsage[],
  context: TrafficContext,
): Promise<PartialReport[]> {
  const remoteSteps = Object.fromEntries(versions.flatMap(({ outlook }) => Object.entries(outlook?.remoteSteps ?? {})));
  const checks: Record<string, () => RehearsalFinding[] | Promise<RehearsalFinding[]>> = {
    'the namespace of the unfinished runs': () => namespaceFindings(versions, context),
    'the topics that lose a producer': () => lostProducerFindings(declared, context),
    'the topics of remote steps': () => unansweredStepFindings(remoteSteps, context),
    'added and removed tables': () => tableChangeFindings(context),
  };
  const reports: PartialReport[] = [];
  for (const [subject, check] of Object.entries(checks)) {
    reports.push(
      await optionalCheck(subject, async () => ({ findings: await check(), notChecked: [] }), context.inspection),
    );
  }
  const { inspection } = context;
  return [
    ...reports,
    await optionalCheck('the policies of the tables', () => checkTablePolicies(inspection), inspection),
  ];
}

/** These checks may need rights that the role lacks, so their failure is named but fails no rehearsal. */
function optionalCheck(
  subject: string,
  check: () => Promise<PartialReport>,
  { start }: Inspection,
): Promise<PartialReport> {
  return check().catch((error: unknown) => ({
    findings: [],
    notChecked: [`${subject}, because ${redactAndTruncate(toError(error).message, start.plans)}`],
  }));
}

function removedStoreFindings(
  { workflows }: PulseworkConfig,
  { all, ownWorkers }: LiveSubscriptions,
): RehearsalFinding[] {
  const runsWorkflows = all.some(
    ({ subscription, consumers }) =>
      subscription === EVENT_SUBSCRIPTION && consumers.some(({ worker }) => ownWorkers.has(worker)),
  );
  if (workflows !== undefined || !runsWorkflows) return [];
  const message = 'the workers run workflows, but the new config has no store in which to look for their runs';
  return [{ check: 'versions', status: 'unchecked', message, fix: 'keep "workflows" until every run has ended' }];
}

function brokerFailure(error: unknown): RehearsalFinding {
  const failure = failedCheck('handlers', 'the messages, schemas and handlers', error);
  if (isDenied(error)) {
    return { ...failure, check: 'connection', fix: 'add the missing grant, or rehearse with a role that has it' };
  }
  const isConnection = [error, toError(error).cause].some(
    (each) => each instanceof PulseworkError && CONNECTION_CODES.includes(each.code),
  );
  return isConnection
    ? { ...failure, check: 'connection', fix: 'check PULSAR_URL, the credentials and the broker' }
    : failure;
}
