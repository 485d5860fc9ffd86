// Sends a change for many workflows in parts, and reports the result. Closing the dialog stops it.
import { useRef, useState } from 'preact/hooks';
import type { BulkResult } from '../../src/tools/operations/workflows/bulk-actions.js';
import type { WorkflowKey } from '../../src/ports/workflow/workflow-store.js';
import { toast } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { describeProgress, type BulkChange, type BulkProgress } from './bulk-result.js';

const WORKFLOWS_PER_REQUEST = 50;
const NO_PROGRESS: BulkProgress = { answered: 0, skipped: [], unanswered: 0, skippedInDoubt: 0 };

interface BulkRequest {
  /** The number of workflows that the server has answered for. After an error, `send` continues there. */
  readonly answered: number;
  readonly hasBegun: boolean;
  readonly send: (post: Post) => Promise<void>;
  readonly close: () => void;
}

interface Options<Target extends WorkflowKey> extends BulkChange {
  readonly path: string;
  /** They are sent with each part. */
  readonly fields: object;
  readonly targets: readonly Target[];
  readonly onClose: () => void;
}

export function useBulkRequest<Target extends WorkflowKey>(options: Options<Target>): BulkRequest {
  const { path, fields, targets, onClose } = options;
  const [progress, setProgress] = useState(NO_PROGRESS);
  const state = useRef<'idle' | 'sending' | 'failed' | 'closed'>('idle');
  const isClosed = (): boolean => state.current === 'closed';
  const report = (reached: BulkProgress): void => {
    const isComplete = reached.answered === targets.length && reached.skipped.length === 0;
    toast(describeProgress(options, reached), isComplete ? 'good' : 'bad');
  };
  const send = async (post: Post): Promise<void> => {
    state.current = 'sending';
    let reached = progress;
    try {
      while (reached.answered < targets.length && !isClosed()) {
        const part = targets.slice(reached.answered, reached.answered + WORKFLOWS_PER_REQUEST);
        const isRepeat = reached.unanswered > 0;
        setProgress((reached = { ...reached, unanswered: part.length }));
        const { skipped } = await post<BulkResult>(path, { ...fields, workflows: part }, reached.answered);
        setProgress((reached = withAnswer(reached, skipped, isRepeat)));
      }
    } catch (error) {
      if (!isClosed()) {
        state.current = 'failed';
        throw error;
      }
    }
    report(reached);
  };
  const close = (): void => {
    if (state.current === 'failed') report(progress);
    state.current = 'closed';
    onClose();
  };
  return { answered: progress.answered, hasBegun: progress !== NO_PROGRESS, send, close };
}

/** @param isRepeat whether an earlier request for these workflows has failed */
function withAnswer(progress: BulkProgress, skipped: BulkResult['skipped'], isRepeat: boolean): BulkProgress {
  return {
    answered: progress.answered + progress.unanswered,
    skipped: [...progress.skipped, ...skipped],
    unanswered: 0,
    skippedInDoubt: progress.skippedInDoubt + (isRepeat ? skipped.length : 0),
  };
}
