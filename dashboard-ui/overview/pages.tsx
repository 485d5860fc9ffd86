// The pages of the overview and the handler view.
import type { Page } from '../frame/router.js';
import { HandlerPage } from './handler-page.js';
import { OverviewPage } from './overview-page.js';
import './overview.css';

export const pages: Page[] = [
  { path: '/', component: OverviewPage },
  { path: '/handlers/:name', component: HandlerPage },
];
