// The workflow and schedule pages.
import type { Page } from '../frame/router.js';
import { SchedulePage, SchedulesPage } from './schedules.js';
import { SearchPage } from './search.js';
import { WorkflowPage } from './workflow.js';
import './workflows.css';

export const pages: Page[] = [
  { path: '/workflows', component: SearchPage },
  { path: '/workflows/:name/:id', component: WorkflowPage },
  { path: '/schedules', component: SchedulesPage },
  { path: '/schedules/:name/:id', component: SchedulePage },
];
