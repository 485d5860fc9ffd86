// Unique ids for a workflow's messages and steps. They are stable across retries and replays.
import type { KeptKey } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { sha256 } from '../../system/sha256.js';

const MESSAGE_ID_START = 'workflow/';

/** Payment providers accept up to 255 characters, and `fetch` accepts only these in a header. */
const SENDABLE_KEY_PATTERN = /^[!-~\x80-\xff][\t -~\x80-\xff]{0,254}$/;

interface RunIdentity {
  readonly record: Pick<WorkflowRecord, 'name' | 'id' | 'run'>;
  /** Distinguishes workflows that reuse an id after retention. */
  readonly idSeed?: string | undefined;
  /** See `toSendableKey`. Runs that began before release 2.0 keep their keys. */
  readonly hasSendableKeys?: boolean | undefined;
  readonly commands?: readonly { readonly keptKey: KeptKey | undefined }[];
}

/** A workflow's key in in-memory maps. */
export function workflowKeyString({ name, id }: WorkflowKey): string {
  return JSON.stringify([name, id]);
}

/** @param at the command index, with a suffix if the command sends several messages */
export function messageIdOf({ record, idSeed }: RunIdentity, at: number | string): string {
  return `${messageIdPrefix(record)}${record.run}/${at}${seedSuffix(idSeed)}`;
}

/** A step that runs again with its key, even in a retry, gives its messages the same ids. */
export function returnedMessageIdOf(workflow: WorkflowKey, idempotencyKey: string, index: number): string {
  return `${messageIdPrefix(workflow)}step/${sha256(idempotencyKey).slice(0, 24)}/${index}`;
}

/** The start of all message ids of one workflow. */
export function messageIdPrefix({ name, id }: WorkflowKey): string {
  return `${MESSAGE_ID_START}${name}/${escapeSlashes(id)}/`;
}

export function isIdFromWorkflow(eventId: string): boolean {
  return eventId.startsWith(MESSAGE_ID_START);
}

/** Escapes slashes, so that different workflow ids cannot produce the same message id. */
function escapeSlashes(id: string): string {
  return id.replaceAll('%', '%25').replaceAll('/', '%2F');
}

/** @param at the command index of the step or compensation */
export function idempotencyKeyOf({ record, idSeed, hasSendableKeys, commands }: RunIdentity, at: number): string {
  const kept = commands?.[at]?.keptKey?.key;
  if (kept !== undefined) return kept;
  const key = `${record.name}/${record.id}/${record.run}/${at}${seedSuffix(idSeed)}`;
  return hasSendableKeys === true ? toSendableKey(key) : key;
}

/** Returns a hash of a key that no HTTP header can hold. JSON keeps unpaired surrogates apart. */
export function toSendableKey(key: string): string {
  return SENDABLE_KEY_PATTERN.test(key) ? key : sha256(JSON.stringify(key));
}

/** A derived id is `name/id/run/at`. In a fork, its `id` may be that of the original. */
export function isChosenChildId(childId: string | undefined, parentName: string): boolean {
  return childId !== undefined && !(childId.startsWith(`${parentName}/`) && /\/\d+\/\d+$/.test(childId));
}

function seedSuffix(idSeed: string | undefined): string {
  return idSeed === undefined ? '' : `@${idSeed}`;
}

/** 64 random bits in base 36. */
export function randomSeed(random: () => number): string {
  const part = (): string => Math.floor(random() * 2 ** 32).toString(36);
  return `${part()}${part()}`;
}

/** A run that begins again for the same cause after a database restore gets the same seed, and so the same keys. */
export function derivedSeed(...cause: readonly (string | number)[]): string {
  return BigInt(`0x${sha256(JSON.stringify(cause)).slice(0, 16)}`).toString(36);
}
