// Asks for the token. The address does not change, so a shared link opens after signing in.
import type { VNode } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { Field, Notice, PageHeader } from './layout.js';
import { saveToken, token, tokenInLink } from './token.js';

export function SignIn(): VNode {
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => input.current?.focus(), []);
  const submit = (event: Event): void => {
    event.preventDefault();
    const text = input.current?.value.trim() ?? '';
    saveToken(tokenInLink(text) ?? text);
  };
  return (
    <form class="card stack" onSubmit={submit}>
      <img src="icon.svg" alt="" width="40" height="40" />
      <PageHeader
        title="Sign in"
        subtitle="Paste the link that Pulsework printed at startup, or the token that you configured."
      />
      {token.value !== '' && (
        <Notice tone="bad" title="The token was rejected">
          A generated token changes when the process restarts.
        </Notice>
      )}
      <Field label="Token">
        <input ref={input} type="password" autocomplete="current-password" required />
      </Field>
      <button type="submit" class="primary">
        Sign in
      </button>
    </form>
  );
}
