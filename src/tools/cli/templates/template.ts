// The shape of a project that `pulsework init` creates, and the parts that all projects share.
import type { PackageManager } from '../package-managers.js';

type StringMap = Readonly<Record<string, string>>;

export interface Template {
  scripts(manager: PackageManager): StringMap;
  /** The versions that Pulsework is tested with, as in `devDependencies`. */
  readonly dependencies: StringMap;
  readonly devDependencies: StringMap;
  /** By path. `init` fails if one exists. */
  readonly sourceFiles: StringMap;
  /** By path. Created only if the project lacks them. */
  settingsFiles(manager: PackageManager): StringMap;
}

export const ENGINES: StringMap = { node: '>=26' };

export const TSCONFIG = `{
  "compilerOptions": {
    "target": "es2026",
    "module": "nodenext",
    "types": ["node"],
    "strict": true,
    "experimentalDecorators": true,
    "skipLibCheck": true,
    "noEmit": true
  }
}
`;

/** Node expands the pattern. Double quotes keep every shell from doing so. */
export const TEST_COMMAND = 'node --import tsx --test "src/**/*.test.ts"';

export const PNPM_SETTINGS = `# pnpm fails on an install script that is not listed here. tsx depends on esbuild, which has one.
allowBuilds:
  esbuild: true
`;

export const SAMPLE_ORDERS = `{"id":"A-1","cents":4200,"currency":"USD"}
{"id":"A-2","cents":1500,"currency":"EUR"}
`;
