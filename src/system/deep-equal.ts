// Node's structural comparison, for the folders that import no Node module themselves.
export { isDeepStrictEqual } from 'node:util';
