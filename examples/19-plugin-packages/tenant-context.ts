// Tenant context: carries the current tenant from a request through messages and workflows.
import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { inject, injectable } from 'inversify';
import { declaredBy, poison, type Delivery, type Plugin } from 'pulsework';
import { DELIVERY } from 'pulsework/inversify';

const storage = new AsyncLocalStorage<string | undefined>();
const REQUIRES_TENANT = 'acme:requires-tenant';
/** Standard decorators share their metadata under this symbol, if it exists when their class is defined. */
const METADATA = ((Symbol as { metadata?: symbol }).metadata ??= Symbol.for('Symbol.metadata'));

/** Undefined in a batch handler, whose messages may belong to several tenants. Read their `tenant` property instead. */
export function currentTenant(): string | undefined {
  return storage.getStore();
}

export function withTenant<T>(tenant: string | undefined, run: () => T): T {
  return storage.run(tenant, run);
}

/** A request-scoped service for handler classes. A workflow has no delivery, so its steps call `currentTenant()`. */
export class Tenant {
  /** Undefined in a batch handler. */
  readonly id: string | undefined;

  constructor(delivery: Delivery | readonly Delivery[]) {
    this.id = 'properties' in delivery ? delivery.properties['tenant'] : undefined;
  }
}
// Standard decorators cannot decorate a parameter, and these calls compile with either kind.
inject(DELIVERY)(Tenant, undefined, 0);
injectable()(Tenant);

/** Dead-letters messages without a tenant. Put it on a handler class or method, with either kind of decorators. */
export function RequiresTenant(): (target: object, member?: string | symbol | DecoratorContext) => void {
  // The mark is stored under the method's name, so it survives a decorator that wraps the method, and an override.
  return (target, member) => {
    const isStandard = typeof member === 'object';
    const owner = isStandard ? (member.metadata as object) : target;
    const method = isStandard ? (member.kind === 'class' ? undefined : member.name) : member;
    if (method === undefined) Reflect.defineMetadata(REQUIRES_TENANT, true, owner);
    else Reflect.defineMetadata(REQUIRES_TENANT, true, owner, method);
  };
}

function requiresTenant(delivery: Delivery): boolean {
  const declaration = declaredBy(delivery);
  if (declaration === undefined) return false;
  const { handlerClass, method } = declaration;
  // A base class may come from a package that uses the other kind of decorators.
  const owners = [handlerClass, handlerClass.prototype, Reflect.get(handlerClass, METADATA) ?? {}] as object[];
  return owners.some(
    (owner) => Reflect.hasMetadata(REQUIRES_TENANT, owner) || Reflect.hasMetadata(REQUIRES_TENANT, owner, method),
  );
}

export function tenantContext(): Plugin {
  const batchHandlers = new Set<string>();
  return {
    name: 'tenant-context',
    onStart(runtime) {
      for (const { name, isBatch } of runtime.handlers()) if (isBatch) batchHandlers.add(name);
    },
    // With a parent, the hook may run in the async context of unrelated work.
    onCreate: ({ parentProperties }) => ({ tenant: parentProperties ? parentProperties['tenant'] : currentTenant() }),
    aroundHandler(delivery, next) {
      const { tenant } = delivery.properties;
      if (tenant === undefined && requiresTenant(delivery)) return poison('the message has no tenant');
      return withTenant(batchHandlers.has(delivery.handler) ? undefined : tenant, next);
    },
    aroundStep: ({ attributes }, next) => withTenant(attributes['tenant'], next),
  };
}
