// The parts of a dialog that show the consequences of a change before it is confirmed.
import { createContext, type ComponentChildren, type VNode } from 'preact';
import { useContext, useLayoutEffect } from 'preact/hooks';
import { formatCount } from './format.js';
import { Notice } from './layout.js';
import type { Poll } from './use-poll.js';

const MAX_SUBJECTS_NAMED = 5;

/** Disables the confirm button of the enclosing dialog, until the returned function is called. */
export const BlockConfirmation = createContext<(() => () => void) | undefined>(undefined);

interface PreviewProps<T> {
  readonly poll: Poll<T>;
  /** Lets the operator confirm after the preview has failed. For a change that must work on a damaged record too. */
  readonly isOptional?: boolean | undefined;
  readonly children: (data: T) => ComponentChildren;
}

/** The enclosing dialog cannot be confirmed until the preview has arrived. */
export function Preview<T>({ poll: { data, error }, isOptional = false, children }: PreviewProps<T>): VNode {
  const block = useContext(BlockConfirmation);
  const isBlocking = error === undefined ? data === undefined : !isOptional;
  useLayoutEffect(() => (isBlocking ? block?.() : undefined), [isBlocking, block]);
  if (error !== undefined) {
    return (
      <Notice tone="warn" title={isOptional && 'The preview is not available'}>
        {error.message}
      </Notice>
    );
  }
  if (data !== undefined) return <>{children(data)}</>;
  return (
    <p class="muted" role="status">
      Checking what this will do…
    </p>
  );
}

export interface SubjectNotice {
  /** Such as a workflow's id. */
  readonly subject: string;
  readonly text: string | undefined;
}

/** Shows each distinct text once, after the subjects that it applies to. */
export function MergedNotices({ notices }: { readonly notices: readonly SubjectNotice[] }): VNode {
  const subjectsByText = new Map<string, string[]>();
  for (const { subject, text } of notices) {
    if (text === undefined) continue;
    const subjects = subjectsByText.get(text) ?? [];
    subjects.push(subject);
    subjectsByText.set(text, subjects);
  }
  return (
    <>
      {[...subjectsByText].map(([text, subjects]) => (
        <Notice key={text} tone="warn">{`${listSubjects(subjects)}: ${text}`}</Notice>
      ))}
    </>
  );
}

function listSubjects(subjects: readonly string[]): string {
  const named = subjects.slice(0, MAX_SUBJECTS_NAMED).join(', ');
  const otherCount = subjects.length - MAX_SUBJECTS_NAMED;
  return otherCount > 0 ? `${named} and ${formatCount(otherCount)} more` : named;
}
