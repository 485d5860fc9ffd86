// Tracks which dependencies are down. The subscription that detects an outage probes it. Others with the same
// dependency pause without having to fail first.

export interface DependencyWatcher {
  /** One of the dependencies it watches went down or came back. */
  onAvailabilityChanged(): void;
  /** The probe keeps failing, so another message should test the dependency. */
  onTrialDeliveryDue(dependency: string): void;
  /** Another message succeeded while the probe was failing. */
  onTrialDeliverySucceeded(dependency: string): void;
}

export class DependencyOutages {
  readonly #watchersByDependency = new Map<string, Set<DependencyWatcher>>();
  /** The probing subscription of each dependency that is down. */
  readonly #proberByDependency = new Map<string, DependencyWatcher>();

  isDown(dependency: string): boolean {
    return this.#proberByDependency.has(dependency);
  }

  watch(dependency: string, watcher: DependencyWatcher): void {
    const watchers = this.#watchersByDependency.get(dependency);
    if (watchers === undefined) this.#watchersByDependency.set(dependency, new Set([watcher]));
    else watchers.add(watcher);
  }

  /** Returns true for the first subscription to report the outage, which must then probe it. */
  reportDown(dependency: string, reporter: DependencyWatcher): boolean {
    this.watch(dependency, reporter);
    if (this.#proberByDependency.has(dependency)) return false;
    this.#proberByDependency.set(dependency, reporter);
    this.#notifyWatchers(dependency);
    return true;
  }

  /** Call when the probe succeeds or is removed. The next delivery that reports an outage becomes the new probe. */
  reportRecovered(dependency: string, reporter: DependencyWatcher): void {
    if (this.#proberByDependency.get(dependency) !== reporter) return;
    this.#proberByDependency.delete(dependency);
    this.#notifyWatchers(dependency);
  }

  watchersOf(dependency: string): Iterable<DependencyWatcher> {
    return this.#watchersByDependency.get(dependency) ?? [];
  }

  #notifyWatchers(dependency: string): void {
    for (const watcher of this.watchersOf(dependency)) watcher.onAvailabilityChanged();
  }
}
