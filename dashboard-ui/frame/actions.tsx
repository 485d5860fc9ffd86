// Buttons that change something, their confirmation dialogs, and the messages that report the result.
import type { ComponentChildren, VNode } from 'preact';
import { useCallback, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { createPost, messageOf, type Post } from './api.js';
import { Notice, type Tone } from './layout.js';
import { BlockConfirmation } from './preview.js';
import { useSession } from './session.js';
import { Store, useStore } from './store.js';

type Kind = 'primary' | 'danger';

const TOAST_MS = 10_000;
const currentToast = new Store<{ readonly text: string; readonly tone: Tone } | undefined>(undefined);

/** An error stays until it is dismissed or replaced. */
export function toast(text: string, tone: Tone = 'good'): void {
  const shown = { text, tone };
  currentToast.set(shown);
  if (tone === 'bad') return;
  setTimeout(() => {
    if (currentToast.value === shown) currentToast.set(undefined);
  }, TOAST_MS);
}

export function Toasts(): VNode {
  const shown = useStore(currentToast);
  return (
    <div aria-live="polite">
      {shown && (
        <div class={`toast tone-${shown.tone}`}>
          <span>{shown.text}</span>
          <button type="button" class="link" onClick={() => currentToast.set(undefined)}>
            Dismiss
          </button>
        </div>
      )}
    </div>
  );
}

/** Runs one task at a time, so that a double click makes one change. */
function useTask(onError: (message: string) => void): readonly [boolean, (task: () => Promise<void>) => void] {
  const running = useRef(false);
  const [busy, setBusy] = useState(false);
  const start = (task: () => Promise<void>): void => {
    if (running.current) return;
    setBusy((running.current = true));
    void task()
      .catch((error: unknown) => onError(messageOf(error)))
      .finally(() => setBusy((running.current = false)));
  };
  return [busy, start];
}

interface ActionProps {
  readonly label: string;
  readonly run: (form: FormData, post: Post) => unknown;
  /** The message after a success. */
  readonly done?: string | undefined;
  readonly kind?: Kind | undefined;
  readonly disabled?: boolean | undefined;
  /** Asks first, in a dialog that shows the children. */
  readonly confirm?: { readonly title: string; readonly label?: string | undefined } | undefined;
  readonly children?: ComponentChildren;
}

/** Renders nothing in read-only mode. */
export function Action({ label, run, done, kind, disabled, confirm, children }: ActionProps): VNode | null {
  const [asking, setAsking] = useState(false);
  const [busy, start] = useTask((message) => toast(message, 'bad'));
  if (useSession().readOnly) return null;
  const perform = async (form = new FormData(), post = createPost()): Promise<void> => {
    await run(form, post);
    if (done !== undefined) toast(done);
  };
  const click = ({ detail: clicks }: MouseEvent): void => {
    if (confirm) setAsking(true);
    // The first click of two may already have turned Pause into Resume.
    else if (clicks < 2) start(perform);
  };
  return (
    <>
      <button type="button" class={kind} disabled={disabled} aria-disabled={busy || undefined} onClick={click}>
        {label}
      </button>
      {asking && confirm && (
        <Dialog
          title={confirm.title}
          confirmLabel={confirm.label ?? label}
          kind={kind}
          onConfirm={perform}
          onClose={() => setAsking(false)}
        >
          {children}
        </Dialog>
      )}
    </>
  );
}

interface DialogProps {
  readonly title: string;
  readonly confirmLabel: string;
  readonly kind?: Kind | undefined;
  readonly disabled?: boolean | undefined;
  /** The dialog closes when this resolves, and shows the error if it rejects. */
  readonly onConfirm: (form: FormData, post: Post) => unknown;
  readonly onClose: () => void;
  readonly children?: ComponentChildren;
}

/**
 * The browser focuses the first control and scrolls to it, past any warning. The focus stays there only if it is a field
 * that needs no scrolling. Otherwise it goes to the title, where a stray Enter confirms nothing.
 */
function openAtTop(dialog: HTMLDialogElement | null): void {
  if (dialog === null) return;
  dialog.showModal();
  const isOnField = document.activeElement?.matches('input:not([type=checkbox]), textarea, select') ?? false;
  if (isOnField && dialog.scrollTop === 0) return;
  const title = dialog.querySelector('h2');
  title?.setAttribute('tabindex', '-1');
  title?.focus();
  dialog.scrollTop = 0;
}

/** The first click of two may have opened this dialog, with its confirm button under the pointer. */
function ignoreRepeatedClick(event: MouseEvent): void {
  if (event.detail > 1) event.preventDefault();
}

/** A page removes a dialog whose subject has changed. Its error then becomes a toast, or it would look like a success. */
function useDialogError(): readonly [string | undefined, (error: string | undefined) => void] {
  const [error, setError] = useState<string>();
  const latest = useRef<string | undefined>(undefined);
  useLayoutEffect(
    () => () => {
      if (latest.current !== undefined) toast(latest.current, 'bad');
    },
    [],
  );
  const update = (next: string | undefined): void => {
    latest.current = next;
    setError(next);
  };
  return [error, update];
}

/** A modal form. It cannot be confirmed while a `Preview` among its children is loading. */
export function Dialog({ title, confirmLabel, kind, disabled, onConfirm, onClose, children }: DialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const [post] = useState(createPost);
  const [error, setError] = useDialogError();
  const [busy, start] = useTask((message) => (dialog.current?.open ? setError(message) : toast(message, 'bad')));
  const [blockCount, setBlockCount] = useState(0);
  const block = useCallback(() => {
    setBlockCount((count) => count + 1);
    return () => setBlockCount((count) => count - 1);
  }, []);
  const isDisabled = disabled === true || blockCount > 0;
  useLayoutEffect(() => openAtTop(dialog.current), []);
  // The native close event comes a frame later, when the user may already have reopened the dialog.
  const close = (): void => {
    if (dialog.current === null) return;
    setError(undefined);
    dialog.current.close();
    onClose();
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    event.stopPropagation();
    start(async () => {
      setError(undefined);
      await onConfirm(new FormData(event.target as HTMLFormElement), post);
      close();
    });
  };
  return (
    <dialog ref={dialog} aria-labelledby={titleId} onCancel={close}>
      <form class="stack" onSubmit={submit}>
        <h2 id={titleId}>{title}</h2>
        <BlockConfirmation.Provider value={block}>{children}</BlockConfirmation.Provider>
        {error !== undefined && <Notice tone="bad">{error}</Notice>}
        <div class="row dialog-buttons">
          <button type="button" onClick={close}>
            Close
          </button>
          <button
            type="submit"
            class={kind ?? 'primary'}
            disabled={isDisabled}
            aria-disabled={busy}
            onClick={ignoreRepeatedClick}
          >
            {confirmLabel}
          </button>
        </div>
      </form>
    </dialog>
  );
}
