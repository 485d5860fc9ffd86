// State shared by all producers and consumers of a client.
import { PublishByteBudget } from '../../shared/publishing/publish-queue.js';
import { TransportReporter } from '../../../reporting/transport-reporter.js';
import { ConnectionPool } from '../network/connection-pool.js';
import { SegmentLayoutWatches } from './segment-layout-watches.js';
import { Lookup } from './lookup.js';
import { ClusterMigrations } from './cluster-migrations.js';
import type { RetryOptions } from '../network/retry-transient.js';
import { createRateLimitedLogger } from '../network/wire-log.js';
import type { ResolvedWireOptions } from '../network/wire-options.js';

export interface WireContext {
  readonly options: RetryOptions;
  readonly reports: TransportReporter;
  readonly pool: ConnectionPool;
  readonly lookup: Lookup;
  readonly layouts: SegmentLayoutWatches;
  readonly migrations: ClusterMigrations;
  /** The byte budget for unconfirmed messages across all publishers. */
  readonly pendingBytes: PublishByteBudget;
  /** Producer and consumer ids: one counter for the client, so that they are unique on each of its connections. */
  nextId(): number;
}

export function createWireContext(given: ResolvedWireOptions): WireContext {
  const reports = new TransportReporter(given.clock, given.logger);
  const logger = given.logger ?? createRateLimitedLogger(reports.logger, given.clock);
  const pool = new ConnectionPool({ ...given, logger });
  const options = { ...given, logger, closed: pool.closed };
  let lastId = 0;
  const access = { options, reports, pool, lookup: new Lookup(pool, options), nextId: () => ++lastId };
  return {
    ...access,
    layouts: new SegmentLayoutWatches(access),
    migrations: new ClusterMigrations(),
    pendingBytes: new PublishByteBudget(options.maxPendingBytes),
  };
}
