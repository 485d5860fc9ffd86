// Keeps `aroundPublish` hooks from replacing a workflow event with a payload that no worker can read.
import { jsonCodec } from '../../core/message/codec.js';
import { copyMessage } from '../../core/message/copy-bytes.js';
import { workflowOfEventTopic } from '../../core/formats/workflow-codec.js';
import type { PublishRequest } from '../../ports/plugin.js';

/** Whether the request holds an event of any format for a workflow's event topic. */
export function carriesWorkflowEvent({ topic, message: { payload } }: PublishRequest): boolean {
  if (workflowOfEventTopic(topic) === undefined) return false;
  try {
    const { v, id, kind } = jsonCodec.decode(payload ?? new Uint8Array()) as Readonly<Record<string, unknown>>;
    return typeof v === 'number' && typeof id === 'string' && typeof kind === 'string';
  } catch {
    return false;
  }
}

/** @param passed the request that a hook passed on for a workflow event. Another topic may have another format. */
export function isDamagedWorkflowEvent(passed: PublishRequest): boolean {
  return workflowOfEventTopic(passed.topic) !== undefined && !carriesWorkflowEvent(passed);
}

/** Returns a function that undoes a hook's damage. Call this before the hook, which may change `given` in place. */
export function guardWorkflowEvent(
  given: PublishRequest,
  onDamaged: () => void,
): (passed: PublishRequest) => PublishRequest {
  const message = copyMessage(given.message);
  return (passed) => {
    if (!isDamagedWorkflowEvent(passed)) return passed;
    onDamaged();
    return { topic: passed.topic, message };
  };
}
