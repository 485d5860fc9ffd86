// The choices of a retry or fork, and the preview of the work that they repeat.
import type { VNode } from 'preact';
import { useRef } from 'preact/hooks';
import { FROM_LABEL, KEEP_FINISHED_LABEL } from '../../src/tools/dashboard/command-wording.js';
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

interface ChoiceProps {
  readonly choice: Choice;
  readonly onChange: (choice: Choice) => void;
  /** A refusal names only the controls that can answer it. */
  readonly refusals: readonly (string | undefined)[];
  readonly from: 'optional' | 'required' | 'none';
}

/** The choice between `keepFinished` and `from` after a refusal. Each disables the other. */
export function ChoiceFields({ choice, onChange, refusals, from }: ChoiceProps): VNode {
  // The box stays after its refusal has been answered.
  const canKeep = useRef(false);
  canKeep.current ||= refusals.some((refusal) => refusal?.includes(KEEP_FINISHED_LABEL));
  return (
    <>
      {from !== 'none' && (
        <Field label={FROM_LABEL} hint={`${from === 'optional' ? 'Optional. ' : ''}The name or number of a step.`}>
          <input
            name="from"
            autocomplete="off"
            required={from === 'required'}
            pattern={from === 'required' ? '.*\\S.*' : undefined}
            disabled={choice.keepFinished}
            onInput={(event) => onChange({ ...choice, from: event.currentTarget.value.trim() })}
          />
        </Field>
      )}
      {canKeep.current && (
        <label>
          <input
            type="checkbox"
            name="keepFinished"
            checked={choice.keepFinished}
            disabled={choice.from !== ''}
            onChange={(event) => onChange({ ...choice, keepFinished: event.currentTarget.checked })}
          />{' '}
          {KEEP_FINISHED_LABEL}, which is still valid and has undone nothing
        </label>
      )}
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
