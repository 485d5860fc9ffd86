// Reports `new Date()` and `Date()` in the constructor of a workflow class, which takes a proxy in place of `Date`.
//
// Libraries such as TypeORM compare `Date` with a type that they kept when they were loaded, so all other code must see
// the original. Fake timers need `Date` to be a plain value. The getter that returns the proxy therefore exists only
// while a callback in the async context of a probe runs.
import { createHook } from 'node:async_hooks';
import type { StackBoundary } from './call-stack.js';

export interface DateGuardHost {
  isInProbe(): boolean;
  /** Whether the code that has called `boundary` belongs to the probed class. */
  isProbedCode(boundary: StackBoundary): boolean;
  report(expression: string, boundary: StackBoundary): void;
}

export class DateGuard {
  readonly #host: DateGuardHost;
  readonly #original: DateConstructor = Date;
  readonly #getDate: () => DateConstructor;
  readonly #places: readonly (readonly [owner: object, name: string])[] = [
    [globalThis, 'Date'],
    [Date.prototype, 'constructor'],
  ];
  /** Whether the getter was in place before each of the nested callbacks that are running. */
  readonly #outerStates: boolean[] = [];
  readonly #hook = createHook({ before: () => this.#enter(), after: () => this.#leave() });
  #hasHook = false;
  #hasGetter = false;

  constructor(host: DateGuardHost) {
    this.#host = host;
    const proxy = createReportingProxy(this.#original, host);
    const getDate = (): DateConstructor => (host.isProbedCode(getDate) ? proxy : this.#original);
    this.#getDate = getDate;
  }

  /** Call after a change of the async context that no hook announces. */
  run<T>(code: () => T): T {
    // The hook slows every promise, and needs promise hooks, so a process without workflow classes has none.
    if (!this.#hasHook) this.#hook.enable();
    this.#hasHook = true;
    this.#enter();
    try {
      return code();
    } finally {
      this.#leave();
    }
  }

  close(): void {
    this.#hook.disable();
    this.#outerStates.length = 0;
    this.#setGetter(false);
  }

  #enter(): void {
    this.#outerStates.push(this.#hasGetter);
    this.#setGetter(this.#host.isInProbe());
  }

  #leave(): void {
    this.#setGetter(this.#outerStates.pop() ?? false);
  }

  /** Leaves alone a `Date` that other code has replaced. */
  #setGetter(isWanted: boolean): void {
    if (isWanted === this.#hasGetter) return;
    this.#hasGetter = isWanted;
    for (const [owner, name] of this.#places) {
      const current = Reflect.getOwnPropertyDescriptor(owner, name);
      if (isWanted && current?.value === this.#original) {
        // In a `vm` context, such as Jest's, a global would otherwise become permanent.
        Reflect.defineProperty(owner, name, { get: this.#getDate, set: plainSetterOf(name), configurable: true });
      } else if (!isWanted && current?.get === this.#getDate) {
        Reflect.defineProperty(owner, name, { value: this.#original, writable: true, configurable: true });
      }
    }
  }
}

function createReportingProxy(original: DateConstructor, host: DateGuardHost): DateConstructor {
  const construct = (target: DateConstructor, args: unknown[], newTarget: NewableFunction): object => {
    if (args.length === 0) host.report('new Date()', construct);
    return Reflect.construct(target, args, newTarget) as object;
  };
  const apply = (target: DateConstructor): string => {
    host.report('Date()', apply);
    return target();
  };
  return new Proxy(original, { construct, apply });
}

/** Lets an assignment work as it does without the getter. */
function plainSetterOf(name: string): (value: unknown) => void {
  return function (this: object, value: unknown): void {
    const enumerable = !Object.hasOwn(this, name);
    Reflect.defineProperty(this, name, { value, enumerable, writable: true, configurable: true });
  };
}
