// The pages of the overview view.
import type { Page } from '../frame/router.js';

export const pages: Page[] = [];
