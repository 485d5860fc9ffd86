// Gives an edited payload the form that payload plugins expect, so that their `onReceive` restores what was typed.
//
// A property that told workers to skip the hooks would let any producer bypass them, and older workers would ignore it.
import { ConfigurationError, isError, toError } from '../../../core/base/errors.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import { DecodeFailure, decodePayload } from '../../../handlers/base/payload.js';
import { PluginHost } from '../../../handlers/hooks/plugin-host.js';
import type { Plugin } from '../../../ports/plugin.js';
import type { LocalHandlers } from './local-handlers.js';
import type { Scan } from './scan.js';
import type { StoredLetter } from './stored-letter.js';

/** Returns the payload that the handler would decode, or the error of a hook. */
type Restore = (message: EncodedMessage) => Promise<EncodedMessage['payload'] | Error>;

/**
 * @param handlers undefined in a dry run, which starts no plugin and calls no publish hook, because these may store data.
 * @throws ConfigurationError if the handler would not get the edit.
 */
export async function packEdit(
  letter: StoredLetter,
  edited: EncodedMessage,
  scan: Scan,
  handlers: LocalHandlers | undefined,
): Promise<EncodedMessage> {
  const { originTopic: topic = '', message: stored } = letter;
  if (isSamePayload(stored.payload, edited.payload)) return edited;
  const hooks = await openPayloadHooks(letter, scan, handlers);
  if (hooks === undefined) return edited;
  const { plugins, host, restore } = hooks;

  const received = await restore(edited);
  const original = await restore({ ...edited, payload: stored.payload });
  if (isSamePayload(received, edited.payload)) return edited;
  // The operator has edited the stored form, such as an envelope or the reference of a claim check.
  const isRestoredEdit = !isError(received) && !isSamePayload(received, original);
  if (isRestoredEdit && (await isDecodable(letter, { ...edited, payload: received }))) return edited;

  if (handlers === undefined && plugins.some((plugin) => plugin.aroundPublish !== undefined)) return edited;
  let packed = await withoutPluginMarks(edited, restore);
  await host.wrapPublish(async ({ message }) => void (packed = message))({ topic, message: packed });
  if (isSamePayload(await restore(packed), edited.payload)) return packed;
  // Hooks that fail on the original too may work only in a worker.
  if (isError(received) && isError(original)) return edited;
  const names = plugins.map(({ name }) => JSON.stringify(name)).join(', ');
  throw new ConfigurationError([
    `the handler would not receive the edit, because a plugin (${names}) changes it in "onReceive" and has no matching "aroundPublish"; publish the corrected message from its producer, and purge the letter`,
  ]);
}

/** Returns undefined if no plugin changes payloads, or if one has to be started in a dry run. */
async function openPayloadHooks(
  { handlerPlan, originTopic = '', message: stored }: StoredLetter,
  scan: Scan,
  handlers: LocalHandlers | undefined,
): Promise<{ plugins: readonly Plugin[]; host: PluginHost; restore: Restore } | undefined> {
  if (handlerPlan === undefined) return undefined;
  const plugins = [...((handlerPlan.plugins ?? []) as readonly Plugin[]), ...scan.startPlan.plugins].filter(
    (plugin) => plugin.onReceive !== undefined,
  );
  const { logger, clock } = scan.startPlan.options;
  const host = new PluginHost([...new Set(plugins)], { logger, clock, closeLimitMs: 0 });
  const hooks = host.payloadRestorerFor(handlerPlan.name);
  if (hooks === undefined) return undefined;
  if (plugins.some((plugin) => plugin.onStart !== undefined)) {
    if (handlers === undefined) return undefined;
    await handlers.ensureStarted();
  }
  const restore: Restore = async (message) => {
    try {
      return await hooks({ message: { ...stored, ...message }, originTopic, attempt: 1 }, scan);
    } catch (error) {
      return toError(error);
    }
  };
  return { plugins, host, restore };
}

async function isDecodable({ payloadReader }: StoredLetter, message: EncodedMessage): Promise<boolean> {
  return payloadReader === undefined || !((await decodePayload(message, payloadReader)) instanceof DecodeFailure);
}

/** Drops the properties that describe the old payload to a plugin. A plugin may leave a small payload as it is. */
async function withoutPluginMarks(edited: EncodedMessage, restore: Restore): Promise<EncodedMessage> {
  const isLeftAlone = async (message: EncodedMessage): Promise<boolean> =>
    isSamePayload(await restore(message), edited.payload);
  let plain: EncodedMessage = { ...edited, properties: {} };
  if (!(await isLeftAlone(plain))) return edited;
  for (const [name, value] of Object.entries(edited.properties)) {
    const extended = { ...plain, properties: { ...plain.properties, [name]: value } };
    if (await isLeftAlone(extended)) plain = extended;
  }
  return plain;
}

function isSamePayload(a: unknown, b: unknown): boolean {
  return a instanceof Uint8Array && b instanceof Uint8Array ? Buffer.compare(a, b) === 0 : a === b;
}
