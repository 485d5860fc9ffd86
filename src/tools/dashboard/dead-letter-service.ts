// The dead letter index and the running changes, which all tabs and views of a dashboard share.
import {
  keepWorkflowStoreOpen,
  optionsFromRunningWorker,
  withSharedLifecycle,
} from '../operations/dead-letters/browsing/shared-application-options.js';
import { LetterBrowser } from '../operations/dead-letters/browsing/letter-browser.js';
import { RedriveOrPurgeJobs } from '../operations/dead-letters/browsing/redrive-or-purge-jobs.js';
import { DeadLetters } from '../operations/dead-letters/dead-letters.js';
import type { DashboardContext } from './context.js';
import type { DeadLettersOptions } from '../operations/dead-letters/types.js';

export interface DeadLetterService {
  readonly browser: LetterBrowser;
  readonly changes: RedriveOrPurgeJobs;
}

/** Undefined if the transport cannot browse dead letters. */
export function deadLetterServiceOf(context: DashboardContext): DeadLetterService | undefined {
  return 'listTopics' in context.transport ? context.getOrCreateService(createService) : undefined;
}

/** The application, for operations that run its handlers beside the dashboard. */
export function applicationOptionsOf(context: DashboardContext): DeadLettersOptions {
  const { config, transport, logger } = context;
  return config === undefined
    ? optionsFromRunningWorker(context.startPlan())
    : keepWorkflowStoreOpen({ ...config, plugins: context.getOrCreateService(sharePlugins), transport, logger });
}

/** A publish must not close the plugins of a redrive or replay that is running. */
function sharePlugins({ config }: DashboardContext): DeadLettersOptions['plugins'] {
  return config?.plugins?.map(withSharedLifecycle);
}

function createService(context: DashboardContext): DeadLetterService {
  const { config, clock, logger } = context;
  const browser = new LetterBrowser(() => ({ ...context.startPlan(), plans: context.getHandlerPlans() }));
  const letters = (): DeadLetters => new DeadLetters(applicationOptionsOf(context));
  const changes = new RedriveOrPurgeJobs({
    browser,
    getDeadLetters: letters,
    clock,
    logger,
    redriveStartsPlugins: config !== undefined,
  });
  context.onClose(() => {
    browser.close();
    return changes.close();
  });
  return { browser, changes };
}
