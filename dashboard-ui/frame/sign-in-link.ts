// Signs in with the token of a link, unless that would replace a stored token with one that the server rejects.
import { toast } from './actions.js';
import { ApiError, get } from './api.js';
import { navigate } from './router.js';
import { saveToken, token, tokenInLink } from './token.js';

export function watchSignInLinks(): void {
  const readAddress = (): void => {
    const found = tokenInLink(location.hash);
    if (found === undefined) return;
    navigate('#/', { replace: true });
    void signIn(found);
  };
  readAddress();
  addEventListener('hashchange', readAddress);
}

async function signIn(linked: string): Promise<void> {
  const previous = token.value;
  if (previous === '' || previous === linked) {
    saveToken(linked);
    return;
  }
  // Only this tab uses the new token until the server has accepted it.
  token.set(linked);
  try {
    await get('session');
    saveToken(linked);
  } catch (error) {
    if (!(error instanceof ApiError) || error.status !== 401) return;
    token.set(previous);
    toast('That sign-in link is out of date, so your stored token was kept.', 'warn');
  }
}
