// The pages of the Dead letters view.
import type { Page } from '../frame/router.js';
import { GroupPage } from './group-page.js';
import { GroupsPage } from './groups-page.js';
import { LetterPage } from './letter-page.js';
import './dead-letters.css';

export const pages: Page[] = [
  { path: '/dead-letters', component: GroupsPage },
  { path: '/dead-letters/groups/:group', component: GroupPage },
  { path: '/dead-letters/letters/:id', component: LetterPage },
];
