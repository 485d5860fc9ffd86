// Reports what would happen if a release took over now. It changes nothing.
import { ConfigurationError, PulseworkError, toError } from '../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../core/base/option-table.js';
import { hours } from '../../core/base/options.js';
import type { Transport } from '../../ports/transport.js';
import { planStart } from '../../runtime/plan/start-checks.js';
import { EVENT_SUBSCRIPTION } from '../../workflow/events/event-message.js';
import { defineConfig, runtimeOptionsOf, type PulseworkConfig } from '../config.js';
import { dateOption } from '../dead-letters/query.js';
import { Inspection } from '../messages/inspection.js';
import { resolveSelection } from '../selection.js';
import { WorkflowHandlers } from '../workflow-handlers.js';
import { withAcceptance } from './acceptance.js';
import { handlerFindings, ownerOfWorkflowType } from './handler-findings.js';
import { readLiveSubscriptions, type LiveSubscriptions } from './live-subscriptions.js';
import { checkMessages, type MessageCheck } from './message-findings.js';
import { createIntakeChecks } from './message-judge.js';
import { countRetained } from './message-sample.js';
import { checkSchemas } from './registry-findings.js';
import { rehearseWorkflows } from './rehearse-workflows.js';
import { selectionFindings } from './selection-findings.js';
import { checkTableValues } from './table-findings.js';
import { failedCheck } from './tally.js';
import { triggerFindings } from './trigger-findings.js';
import type { Rehearsal, RehearsalFinding, RehearseOptions } from './types.js';
import type { ReplaySupervision } from './workflow-scan.js';

const DEFAULT_SAMPLE = 10_000;
const DEFAULT_RECENT_MS = hours(24);
const STATUS_ORDER: readonly RehearsalFinding['status'][] = ['error', 'unchecked', 'warning', 'info'];
const CONNECTION_CODES: readonly string[] = ['CONNECTION_LOST', 'AUTHENTICATION_FAILED', 'NOT_ALLOWED'];

const REHEARSE_OPTIONS = {
  sample: option.positiveInteger(),
  since: dateOption,
  accept: option.satisfying(
    'an array of strings',
    (value) => Array.isArray(value) && value.every((each) => typeof each === 'string'),
  ),
  signal: option.checkedSeparately(),
  onProgress: option.function(),
} satisfies OptionTable<RehearseOptions>;

/**
 * Checks a new release against the stored workflows, the retained messages, the registered schemas and the running
 * workers. It runs no handler or step, and writes nothing. Workflow methods replay in this process, so only the
 * `pulsework rehearse` command survives one that loops without ever awaiting a `flow` call.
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
  const { sample = DEFAULT_SAMPLE, since, accept = [], signal, onProgress } = options;
  const application = runtimeOptionsOf(defineConfig(config), transport);
  const { declaredWorkflows: declared, allHandlers } = new WorkflowHandlers(config.workflows, config.workflowCodec);
  const start = planStart({ ...application, handlers: [...application.handlers, ...allHandlers] });
  const selection = resolveSelection(config);
  if (!('listTopics' in transport))
    throw new ConfigurationError([
      `the ${transport.name} transport cannot browse messages; use wire() from pulsework/wire`,
    ]);
  const inspection = new Inspection(start, signal);
  const findings: RehearsalFinding[] = [];
  const live = await readLiveSubscriptions(inspection).catch(
    (error: unknown) => void findings.push(brokerFailure(error)),
  );
  const { stored, runs, schedules, versions, ...workflows } = await rehearseWorkflows(config, {
    ...{ declared, signal, onProgress, supervision },
    runtime: start.options,
    ownerOf: (name) => ownerOfWorkflowType(name, live, inspection),
  });
  findings.push(...workflows.findings);
  let checked: Rehearsal['checked'] = { runs, schedules, schemas: 0, subscriptions: 0, topics: [] };
  try {
    signal?.throwIfAborted();
    if (live !== undefined) {
      findings.push(...triggerFindings(live, inspection, declared, versions));
      findings.push(...selectionFindings(selection, live, inspection));
      const intakeChecks = stored === undefined ? new Map() : createIntakeChecks(declared, stored);
      const sinceMs = since?.getTime() ?? inspection.clock.now() - DEFAULT_RECENT_MS;
      checked = {
        ...checked,
        ...(await checkBroker(config, { inspection, live, intakeChecks, sample, sinceMs, onProgress }, findings)),
      };
    }
  } finally {
    await stored?.close();
  }
  signal?.throwIfAborted();
  const reported = sortFindings(findings.map((finding) => withAcceptance(finding, accept)));
  return { ok: !reported.some(failsRehearsal), findings: reported, checked };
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
  deps: MessageCheck,
  findings: RehearsalFinding[],
): Promise<Partial<Rehearsal['checked']>> {
  const { inspection, live, sample } = deps;
  try {
    findings.push(...removedStoreFindings(config, live));
    findings.push(...(await handlerFindings(live, inspection, (topic) => countRetained(topic, sample, inspection))));
    const schemas = await checkSchemas(config, live, inspection);
    findings.push(...schemas.findings);
    const messages = await checkMessages(deps);
    findings.push(...messages.findings, ...(await checkTableValues(inspection)));
    return {
      schemas: schemas.count,
      subscriptions: [...live.sourcesByPlan.values()].flat().length,
      topics: messages.topics,
    };
  } catch (error) {
    findings.push(brokerFailure(error));
    return {};
  }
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
  const isConnection = [error, toError(error).cause].some(
    (each) => each instanceof PulseworkError && CONNECTION_CODES.includes(each.code),
  );
  return isConnection
    ? { ...failure, check: 'connection', fix: 'check PULSAR_URL, the credentials and the broker' }
    : failure;
}
