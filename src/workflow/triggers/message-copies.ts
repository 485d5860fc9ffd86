// The stored form of a trigger's message, for a worker that reads it after it has been acknowledged.
import type { Delivery } from '../../core/handler/delivery.js';
import type { MessageProperties } from '../../core/message/properties.js';
import type { ArrivedMessage } from '../../handlers/state/arrived-message.js';
import { fromStoredValue, toStoredValue } from '../define/plain-value.js';
import type { EventMessage } from '../events/event-message.js';
import { withPayload } from './trigger-versions.js';

/** The content of an event's `triggerCopy`. */
export interface TriggerCopy {
  /** A result of `toStoredMessage`, without the payload. */
  readonly message: unknown;
  /** The copy can reach a dead letter, where `redact` would not find a secret in base64. Absent for a null value. */
  readonly payload?: { readonly text: string; readonly encoding: 'utf8' | 'latin1' } | undefined;
  /** The context that plugins have derived from the message, for the event that returns it to the event topic. */
  readonly properties?: MessageProperties | undefined;
  /** The start whose run has ended without reading the signal. */
  readonly unreadByStartId?: string | undefined;
}

interface CopiedMessage {
  readonly encoded: ArrivedMessage;
  readonly delivery: Omit<Delivery, 'signal'>;
}

export function toStoredMessage(message: Delivery, encoded: ArrivedMessage): unknown {
  const { signal: _signal, ...delivery } = withPayload(message, undefined);
  const copied: CopiedMessage = { delivery, encoded };
  return toStoredValue(copied, 'the message');
}

/** The returned message has no payload until a trigger decodes it. */
export function fromStoredMessage(stored: unknown): { readonly message: Delivery; readonly encoded: ArrivedMessage } {
  const { delivery, encoded } = fromStoredValue(stored) as CopiedMessage;
  return { message: { ...delivery, signal: new AbortController().signal }, encoded };
}

export function toTriggerCopy(message: Delivery, encoded: ArrivedMessage): TriggerCopy {
  const stored = toStoredMessage(message, { ...encoded, payload: null });
  if (encoded.payload === null) return { message: stored };
  const bytes = Buffer.from(encoded.payload);
  const encoding = Buffer.from(bytes.toString()).equals(bytes) ? 'utf8' : 'latin1';
  return { message: stored, payload: { text: bytes.toString(encoding), encoding } };
}

export function fromTriggerCopy({ message: stored, payload }: TriggerCopy): ReturnType<typeof fromStoredMessage> {
  const { message, encoded } = fromStoredMessage(stored);
  return { message, encoded: { ...encoded, payload: payload ? Buffer.from(payload.text, payload.encoding) : null } };
}

export function triggerCopyOf(event: EventMessage): TriggerCopy | undefined {
  return 'triggerCopy' in event ? (event.triggerCopy as TriggerCopy | undefined) : undefined;
}
