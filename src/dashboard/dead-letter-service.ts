// The dead letter index and the running changes, which all tabs and views of a dashboard share.
import { borrowStore, borrowWorker } from '../operations/dead-letters/browsing/borrowed-application.js';
import { LetterBrowser } from '../operations/dead-letters/browsing/letter-browser.js';
import { LetterChanges } from '../operations/dead-letters/browsing/letter-changes.js';
import { DeadLetters } from '../operations/dead-letters/dead-letters.js';
import type { DashboardContext } from './context.js';

export interface DeadLetterService {
  readonly browser: LetterBrowser;
  readonly changes: LetterChanges;
}

/** Undefined if the transport cannot browse dead letters. */
export function deadLettersOf(context: DashboardContext): DeadLetterService | undefined {
  return 'listTopics' in context.transport ? context.service(createService) : undefined;
}

function createService(context: DashboardContext): DeadLetterService {
  const { config, transport, clock, logger } = context;
  const browser = new LetterBrowser(() => ({ ...context.startPlan(), plans: context.plans() }));
  const letters = (): DeadLetters =>
    new DeadLetters(
      config === undefined ? borrowWorker(context.startPlan()) : borrowStore({ ...config, transport, logger }),
    );
  const changes = new LetterChanges({ browser, letters, clock, logger, startsPlugins: config !== undefined });
  context.onClose(() => {
    browser.close();
    return changes.close();
  });
  return { browser, changes };
}
