// Masks every text of a result that is about to be shown. A field is masked unless it is listed here.
import type { Redact } from '../../core/outcome/redaction.js';
import { maskText } from './mask-text.js';

/** Links and later requests need these whole. */
const ID_FIELDS = [
  'id',
  'ids',
  'childId',
  'deadLetterId',
  'exampleId',
  'lastWorkflowId',
  'messageId',
  'originId',
  'replayId',
  'traceId',
  'workflowId',
  'group',
  'letter',
  'position',
  'from',
  'url',
  'traceUrl',
];
/** The application's code or config chooses these. */
const NAME_FIELDS = [
  'name',
  'names',
  'label',
  'handler',
  'handlers',
  'recordingHandlers',
  'workflow',
  'signals',
  'queries',
  'topic',
  'topics',
  'originTopic',
  'sources',
  'outputs',
  'retryTopics',
  'deadLetterTopics',
  'subscription',
  'subscriptionName',
  'namespace',
  'worker',
  'confirmed',
  'host',
  'version',
  'pulseworkVersion',
  'cron',
  'timeZone',
  'timing',
];
/** Code compares these with its own words. */
const KEYWORD_FIELDS = [
  'action',
  'broker',
  'brokerStats',
  'cancellation',
  'catchUp',
  'delay',
  'format',
  'forwardRetry',
  'kind',
  'level',
  'marks',
  'outcome',
  'overlap',
  'pausedBy',
  'role',
  'scope',
  'state',
  'status',
  'type',
  'unasked',
  'view',
  'waitsIn',
  'workerScope',
];
const UNMASKED_FIELDS: ReadonlySet<string> = new Set([...ID_FIELDS, ...NAME_FIELDS, ...KEYWORD_FIELDS]);

/**
 * These keep all their contents. A payload and a command were masked in their decoded form, which a second pass would
 * garble. The text for an editor exists only if no rule matches it, and a policy has no data of a message. The
 * reason why a workflow is left out is a keyword.
 */
const FINISHED_FIELDS: ReadonlySet<string> = new Set(['payload', 'nextCommands', 'editing', 'policy', 'leftOut']);

/** Returns a copy. Objects other than arrays and plain objects stay as they are. */
export function maskTexts<T>(result: T, rule: Redact | undefined): T {
  return rule === undefined ? result : (maskField('', result, rule) as T);
}

function maskField(name: string, value: unknown, rule: Redact): unknown {
  if (FINISHED_FIELDS.has(name)) return value;
  if (typeof value === 'string') return value === '' || UNMASKED_FIELDS.has(name) ? value : maskText(value, rule);
  if (Array.isArray(value)) return value.map((item) => maskField(name, item, rule));
  if (!isPlainObject(value) || isValuePreview(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([field, each]) => [field, maskField(field, each, rule)]));
}

function isPlainObject(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null;
}

/** A preview was masked before it was cut. */
function isValuePreview(value: object): boolean {
  return 'truncated' in value && typeof value.truncated === 'boolean' && 'download' in value;
}
