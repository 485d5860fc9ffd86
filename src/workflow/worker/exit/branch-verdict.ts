export type BranchVerdictDependencies = unknown;
export const withBranchVerdict = async <T>(end: T, ..._rest: unknown[]): Promise<T> => end;
