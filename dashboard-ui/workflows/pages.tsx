// The pages of the workflows view.
import type { Page } from '../frame/router.js';

export const pages: Page[] = [];
