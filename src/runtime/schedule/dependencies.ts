// Tracks which dependencies are down. The subscription that detects an outage probes it. Others with the same
// dependency pause without having to fail first.

export interface DependencyWatcher {
  /** One of the dependencies it watches went down or came back. */
  dependenciesChanged(): void;
  /** The probe keeps failing, so another message should test the dependency. */
  trialDue(dependency: string): void;
  /** Another message succeeded while the probe was failing. */
  trialSucceeded(dependency: string): void;
}

export class Dependencies {
  readonly #watchers = new Map<string, Set<DependencyWatcher>>();
  /** The probing subscription of each dependency that is down. */
  readonly #probedBy = new Map<string, DependencyWatcher>();

  isDown(dependency: string): boolean {
    return this.#probedBy.has(dependency);
  }

  watch(dependency: string, watcher: DependencyWatcher): void {
    const watchers = this.#watchers.get(dependency);
    if (watchers === undefined) this.#watchers.set(dependency, new Set([watcher]));
    else watchers.add(watcher);
  }

  /** Returns true for the first subscription to report the outage, which must then probe it. */
  wentDown(dependency: string, finder: DependencyWatcher): boolean {
    this.watch(dependency, finder);
    if (this.#probedBy.has(dependency)) return false;
    this.#probedBy.set(dependency, finder);
    this.#tell(dependency);
    return true;
  }

  /** Call when the probe succeeds or is removed. The next delivery that reports an outage becomes the new probe. */
  cameBack(dependency: string, finder: DependencyWatcher): void {
    if (this.#probedBy.get(dependency) !== finder) return;
    this.#probedBy.delete(dependency);
    this.#tell(dependency);
  }

  watchersOf(dependency: string): Iterable<DependencyWatcher> {
    return this.#watchers.get(dependency) ?? [];
  }

  #tell(dependency: string): void {
    for (const watcher of this.watchersOf(dependency)) watcher.dependenciesChanged();
  }
}
