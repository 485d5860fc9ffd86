// Sends a change for many workflows in parts, and reports the result. Closing the dialog stops it.
import { useRef, useState } from 'preact/hooks';
import type { BulkResult } from '../../src/operations/workflows/bulk-actions.js';
import { toast } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { formatCount, plural } from '../frame/format.js';

const WORKFLOWS_PER_REQUEST = 50;

interface BulkRequest {
  /** The number of workflows that the server has answered for. After an error, `send` continues there. */
  readonly sent: number;
  /** @param done the start of the message, such as `Retry requested for` */
  readonly send: (targets: readonly object[], done: string) => Promise<void>;
  readonly close: () => void;
}

/** @param fields are sent with each part */
export function useBulkRequest(path: string, fields: object, onClose: () => void): BulkRequest {
  const [sent, setSent] = useState(0);
  const skipped = useRef<BulkResult['skipped']>([]);
  const completed = useRef(0);
  const isClosed = useRef(false);
  const send = async (targets: readonly object[], done: string): Promise<void> => {
    let from = sent;
    while (from < targets.length && !isClosed.current) {
      const part = targets.slice(from, from + WORKFLOWS_PER_REQUEST);
      const result = await post<BulkResult>(path, { ...fields, workflows: part });
      completed.current += result.completed;
      skipped.current = [...skipped.current, ...result.skipped];
      setSent((from += part.length));
    }
    const [first] = skipped.current;
    const rest = first === undefined ? '' : ` Skipped ${formatCount(skipped.current.length)}: ${first.reason}`;
    toast(`${done} ${plural(completed.current, 'workflow')}.${rest}`, first === undefined ? 'good' : 'bad');
  };
  const close = (): void => {
    isClosed.current = true;
    onClose();
  };
  return { sent, send, close };
}
