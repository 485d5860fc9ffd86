// The pages of the overview, the handler view and the list of workers.
import type { Page } from '../frame/router.js';
import { HandlerPage } from './handler-page.js';
import { OverviewPage } from './overview-page.js';
import { WorkersPage } from './workers-page.js';
import './overview.css';

export const pages: Page[] = [
  { path: '/', component: OverviewPage },
  { path: '/handlers/:name', component: HandlerPage },
  { path: '/workers', component: WorkersPage },
];
