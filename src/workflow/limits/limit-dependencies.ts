// The services of a worker that its limiters use.
import type { WorkflowVersion } from '../../ports/workflow/workflow-store.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import type { ReleasePresence } from '../rollouts/release-presence.js';
import type { LimiterPageCache } from './limiter-pages.js';

export interface LimitDependencies extends Pick<
  IntakeDependencies,
  'records' | 'clock' | 'logger' | 'newSeed' | 'wake' | 'dispatch'
> {
  /** Identifies this worker as the owner of a lease. */
  readonly owner: string;
  readonly leaseMs: number;
  readonly limiterPageCache: LimiterPageCache;
  workflowFor(record: WorkflowVersion): RunnableWorkflow | undefined;
  /** Returns the highest registered version. */
  newest(name: string): RunnableWorkflow | undefined;
  presenceOf(name: string): ReleasePresence | undefined;
}
