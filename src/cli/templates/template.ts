// The shape of a project that `pulsework init` creates, and the parts that all projects share.

type Strings = Readonly<Record<string, string>>;

export interface Template {
  readonly scripts: Strings;
  /** The versions that Pulsework is tested with, as in `devDependencies`. */
  readonly dependencies: Strings;
  readonly devDependencies: Strings;
  /** By path. `init` fails if one exists. */
  readonly sourceFiles: Strings;
  /** By path. Created only if the project lacks them. */
  readonly settingsFiles: Strings;
}

export const TSCONFIG = `{
  "compilerOptions": {
    "target": "es2023",
    "module": "nodenext",
    "types": ["node"],
    "strict": true,
    "experimentalDecorators": true,
    "skipLibCheck": true,
    "noEmit": true
  }
}
`;

export const SAMPLE_ORDERS = `{"id":"A-1","cents":4200,"currency":"USD"}
{"id":"A-2","cents":1500,"currency":"EUR"}
`;
