// The routes of the Messages view: find, publish, replay and waiting retries.
import { seconds } from '../../../core/base/options.js';
import { workflowOf } from '../../operations/handler-labels.js';
import type { PayloadListener } from '../../operations/messages/message-story.js';
import { Messages } from '../../operations/messages/messages.js';
import type { WorkflowLookup } from '../../operations/messages/related-workflows.js';
import type { FindResult, MessageStory } from '../../operations/messages/types.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { registeredClientsOf } from '../../../workflow/client/workflow-client.js';
import type { DashboardContext } from '../context.js';
import { applicationOptionsOf } from '../dead-letter-service.js';
import { HttpError, getRoute, postRoute, type Route, type RouteRequest } from '../route.js';
import type { ValuePreview } from '../value-preview.js';
import { workflowOperations } from './workflows.js';
import { publishFromForm } from './publish-form.js';
import { replayRoutes } from './replay.js';

/** The browser gives up on a read after 45 s. */
const SCAN_TIMEOUT_MS = seconds(30);

export interface MessageChoices {
  readonly topics: readonly string[];
  readonly handlers: readonly string[];
  /** The handlers that recognise work which they have finished. A replay to any other runs it again. */
  readonly recordingHandlers: readonly string[];
  readonly traceUrl: string | undefined;
}

export interface ShownMessage extends Omit<MessageStory, 'payload'> {
  readonly payload: ValuePreview;
}

export interface MessageResponse extends Pick<FindResult, 'notes'> {
  /** Messages of different topics can have the same id. */
  readonly messages: readonly ShownMessage[];
}

export function messageRoutes(context: DashboardContext): Route[] {
  return [
    getRoute('messages/choices', (): MessageChoices => ({
      topics: sourceTopicsOf(context),
      handlers: context.getHandlerPlans().map(({ name }) => name),
      recordingHandlers: context
        .getHandlerPlans()
        .filter(recordsWork)
        .map(({ name }) => name),
      traceUrl: context.traceUrl,
    })),
    getRoute('messages', (request) => find(context, request)),
    getRoute('messages/show', (request) => show(context, request)),
    postRoute('messages/publish', 'publish a message', (request) =>
      publishFromForm(context, requireSourceTopic(context, request.text('topic')), request),
    ),
    getRoute('retries', (request) =>
      withScanTimeout(context, request, (signal) =>
        messagesOf(context).retries({ handler: request.text('handler'), signal }),
      ),
    ),
    postRoute('retries/run', 'run waiting retries', (request) => {
      const selection = { handler: request.text('handler'), id: request.optionalText('id') };
      request.addLogFields(selection);
      return withScanTimeout(context, request, (signal) => messagesOf(context).retryNow({ ...selection, signal }));
    }),
    ...replayRoutes(context),
  ];
}

function recordsWork(plan: HandlerPlan): boolean {
  return (plan.idempotent ?? plan.effects ?? workflowOf(plan)) !== undefined;
}

function messagesOf(context: DashboardContext): Messages {
  return new Messages(applicationOptionsOf(context));
}

function sourceTopicsOf(context: DashboardContext): string[] {
  return [...new Set(context.getHandlerPlans().flatMap(({ spec }) => spec.topics))];
}

async function withScanTimeout<T>(
  context: DashboardContext,
  request: RouteRequest,
  scan: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const timeout = new AbortController();
  const timer = context.clock.setTimer(SCAN_TIMEOUT_MS, () => timeout.abort());
  try {
    return await scan(AbortSignal.any([timeout.signal, request.signal, context.signal]));
  } finally {
    timer.cancel();
  }
}

function dateOf(request: RouteRequest, name: string): Date | undefined {
  const epochMs = request.optionalNumber(name);
  return epochMs === undefined ? undefined : new Date(epochMs);
}

/** The dashboard's token gives no access to the other topics that the worker's role can reach. */
function requireSourceTopic(context: DashboardContext, topic: string): string {
  if (sourceTopicsOf(context).includes(topic)) return topic;
  throw new HttpError(400, 'no handler of this application reads that topic');
}

async function show(context: DashboardContext, request: RouteRequest): Promise<MessageResponse> {
  const messages: ShownMessage[] = [];
  const { notes } = await find(context, request, async (story, payload) => {
    const preview = await request.createPreview(`${story.topic} ${story.id}`, payload);
    messages.push({ ...story, payload: preview });
  });
  return { messages, notes };
}

function find(context: DashboardContext, request: RouteRequest, onPayload?: PayloadListener): Promise<FindResult> {
  const operations = context.getOrCreateService(workflowOperations);
  const lookup: WorkflowLookup = {
    definitions: registeredClientsOf(context.runtime).flatMap(({ host }) =>
      host.names.flatMap((name) => host.versions(name)),
    ),
    get: ({ name, id }) => operations.clientFor(name).describeOrOutline(name, id),
  };
  const topic = request.optionalText('topic') || undefined;
  const options = {
    topic: topic && requireSourceTopic(context, topic),
    since: dateOf(request, 'sinceMs'),
    until: dateOf(request, 'untilMs'),
  };
  const term = request.optionalText('term') || undefined;
  return withScanTimeout(context, request, (signal) =>
    (term ?? options.since ?? options.until) === undefined
      ? messagesOf(context).newest(lookup, { topic: options.topic, signal })
      : messagesOf(context).findWith(lookup, term, { ...options, signal }, onPayload),
  );
}
