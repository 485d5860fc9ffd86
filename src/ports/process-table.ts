// Checks whether local processes are running, to detect stale locks.

export interface ProcessTable {
  /** The name of this machine or container. */
  readonly host: string;
  readonly processId: number;
  /** Whether a process with this id is running on this host, under any user. */
  isAlive(processId: number): boolean;
}
