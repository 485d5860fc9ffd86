// The choices of a retry or fork, and the preview of the work that they repeat.
import type { VNode } from 'preact';
import { Field, Notice } from '../frame/layout.js';
import { Preview } from '../frame/preview.js';
import { usePoll, type Poll } from '../frame/use-poll.js';

interface Rerun {
  readonly action: 'retry' | 'fork';
  readonly name: string;
  readonly id: string;
  readonly from: string | number;
  readonly keepFinished: boolean;
  readonly force: boolean;
  readonly withSignals?: boolean;
}

interface RerunPreview {
  readonly restart?: string;
  readonly warning?: string;
  readonly newKeys?: string;
}

export function useRerunPreview(rerun: Rerun): Poll<RerunPreview> {
  return usePoll('workflows/repeats', { ...rerun }, 60_000);
}

/** A refusal arrives as the error of the preview, and keeps the dialog from being confirmed. */
export function RerunNotice({ preview }: { readonly preview: Poll<RerunPreview> }): VNode {
  return (
    <Preview poll={preview}>
      {({ restart, warning, newKeys }) => {
        const text = [restart, warning, newKeys].filter(Boolean).join(' ');
        return text !== '' && <Notice tone="warn">{text}</Notice>;
      }}
    </Preview>
  );
}

export interface Choice {
  readonly from: string;
  readonly keepFinished: boolean;
}

export const NO_CHOICE: Choice = { from: '', keepFinished: false };

/** The choice between `keepFinished` and `from` after a refusal. Each disables the other. */
export function ChoiceFields({
  choice: { from, keepFinished },
  onChange,
  hasFrom = true,
}: {
  readonly choice: Choice;
  readonly onChange: (choice: Choice) => void;
  readonly hasFrom?: boolean;
}): VNode {
  return (
    <>
      {hasFrom && (
        <Field label="First step to run again" hint="Optional. The name or number of a step.">
          <input
            name="from"
            autocomplete="off"
            disabled={keepFinished}
            onInput={(event) => onChange({ keepFinished, from: event.currentTarget.value })}
          />
        </Field>
      )}
      <label>
        <input
          type="checkbox"
          name="keepFinished"
          checked={keepFinished}
          disabled={from !== ''}
          onChange={(event) => onChange({ from, keepFinished: event.currentTarget.checked })}
        />{' '}
        Keep the finished work, which is still valid and has undone nothing
      </label>
    </>
  );
}

/** A chosen step needs this confirmation to pass a compensation that has not finished. */
export function ForceField({
  force,
  onChange,
}: {
  readonly force: boolean;
  readonly onChange: (force: boolean) => void;
}): VNode {
  return (
    <label>
      <input type="checkbox" name="force" checked={force} onChange={(event) => onChange(event.currentTarget.checked)} />{' '}
      Force: I have finished each interrupted compensation by hand
    </label>
  );
}
