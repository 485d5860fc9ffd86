// The entry point of the browser code. The theme comes first, so that views can override it.
import './frame/theme.css';
import './frame/components.css';
import { render } from 'preact';
import { pages as deadLetters } from './dead-letters/pages.js';
import { App } from './frame/app.js';
import { watchSignInLinks } from './frame/sign-in-link.js';
import { watchToken } from './frame/token.js';
import { pages as overview } from './overview/pages.js';
import { pages as workflows } from './workflows/pages.js';
import { pages as messages } from './messages/pages.js';

watchToken();
watchSignInLinks();
render(<App pages={[...overview, ...messages, ...deadLetters, ...workflows]} />, document.body);
