// Reads a project's package.json.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { toError } from '../../core/base/errors.js';
import { requireText } from '../../system/text-file.js';
import { CliError, EXIT } from './exit-codes.js';

export interface Manifest {
  readonly name?: string;
  readonly version?: string;
  readonly type?: string;
  readonly engines?: Readonly<Record<string, string>>;
  /** Such as "pnpm@12.0.0", if it is valid. */
  readonly packageManager?: unknown;
  readonly scripts?: Readonly<Record<string, string>>;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly peerDependencies?: Readonly<Record<string, string>>;
  readonly devDependencies?: Readonly<Record<string, string>>;
}

/** Empty if the folder has no package.json. */
export function readManifest(folder: string): Manifest {
  const path = join(folder, 'package.json');
  try {
    return existsSync(path) ? (JSON.parse(requireText(readFileSync(path), 'it')) as Manifest) : {};
  } catch (error) {
    throw new CliError(`cannot read ${path}: ${toError(error).message}`, EXIT.usage);
  }
}
