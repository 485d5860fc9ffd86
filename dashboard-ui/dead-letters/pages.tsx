// The pages of the dead-letters view.
import type { Page } from '../frame/router.js';

export const pages: Page[] = [];
