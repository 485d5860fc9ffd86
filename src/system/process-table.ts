// Checks local processes through the operating system.
import type { ProcessTable } from '../ports/process-table.js';
import { systemEnvironment } from './environment.js';

export const systemProcessTable: ProcessTable = {
  host: systemEnvironment.host,
  processId: systemEnvironment.processId,
  isAlive(processId) {
    try {
      // Signal 0 only tests whether the process exists.
      process.kill(processId, 0);
      return true;
    } catch (error) {
      // The process exists but belongs to another user.
      return (error as NodeJS.ErrnoException).code === 'EPERM';
    }
  },
};
