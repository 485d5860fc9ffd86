// The entry point of `@acme/platform`: a function that adds the company's setup to a service's config.
import type { Container } from 'inversify';
import { dependencyDown, on } from 'pulsework';
import { inversifyResolver } from 'pulsework/inversify';
import { defineConfig, type PulseworkConfig } from 'pulsework/operations';
import { BlobStoreDown, claimCheck, type BlobStore } from './claim-check.js';
import { errorReporter, type SendError } from './error-reporter.js';
import { Tenant, tenantContext } from './tenant-context.js';

export { BlobStoreDown, type BlobStore } from './claim-check.js';
export { RequiresTenant, Tenant, currentTenant, withTenant } from './tenant-context.js';

export interface PlatformOptions {
  /** The service's own bindings. */
  readonly container: Container;
  readonly blobs: BlobStore;
  readonly sendError: SendError;
}

export function withPlatform(config: PulseworkConfig, options: PlatformOptions): PulseworkConfig {
  const { container, blobs, sendError } = options;
  if (!container.isBound(Tenant)) container.bind(Tenant).toSelf().inRequestScope();
  return defineConfig({
    ...config,
    resolve: inversifyResolver(container),
    plugins: [tenantContext(), claimCheck(blobs), errorReporter(sendError), ...(config.plugins ?? [])],
    // An outage of the blob store pauses handlers and triggers, instead of using up their attempts.
    // A handler that publishes both small and large payloads must also list `BlobStoreDown` in its `outage` option.
    onError: [on(BlobStoreDown, (reason) => dependencyDown('blobs', { reason })), ...(config.onError ?? [])],
  });
}
