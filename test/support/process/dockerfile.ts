// Carries out a Dockerfile in empty folders, one per stage, with the Node and npm of this machine.
import { cpSync, mkdirSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { delimiter, join, relative } from 'node:path';
import { run } from '../../consumer/consumer-lab.js';
import { ROOT } from '../repository-root.js';

export interface Image {
  readonly cwd: string;
  readonly env: Record<string, string>;
  readonly command: string[];
}

/** Supports the instructions that the project of `pulsework init` uses, and fails on any other. */
export async function buildImage(context: string, folder: string): Promise<Image> {
  const lines = (file: string): string[] => readFileSync(join(context, file), 'utf8').match(/^[^#\n].*/gm) ?? [];
  const ignored = lines('.dockerignore');
  const image = { cwd: '', env: {} as Image['env'], command: [] as string[] };
  let root = '';
  const copy = (source: string, target: string): void => {
    const filter = (path: string): boolean => !ignored.includes(relative(context, path));
    const path = statSync(source).isFile() ? join(target, source.split('/').at(-1)!) : target;
    cpSync(source, join(image.cwd, path), { recursive: true, verbatimSymlinks: true, filter });
  };
  for (const line of lines('Dockerfile')) {
    const [instruction = '', ...words] = line.split(' ');
    const [first = '', second = ''] = words;
    if (instruction === 'FROM') root = join(folder, words[2] ?? 'image');
    else if (instruction === 'WORKDIR') mkdirSync((image.cwd = join(root, first)), { recursive: true });
    else if (instruction === 'RUN') await runInStage(root, image.cwd, words.join(' '));
    else if (instruction === 'ENV') Object.assign(image.env, Object.fromEntries(words.map((word) => word.split('='))));
    else if (instruction === 'CMD') image.command = JSON.parse(words.join(' ')) as string[];
    else if (line.startsWith('COPY --from=')) copy(join(folder, first.slice('--from='.length), second), words.at(-1)!);
    else if (instruction === 'COPY') {
      for (const name of matching(context, words.slice(0, -1))) copy(join(context, name), words.at(-1)!);
    } else if (!['USER', 'VOLUME', 'EXPOSE'].includes(instruction)) throw new Error(`unsupported instruction: ${line}`);
  }
  return image;
}

/** A global install stays in the stage's folder. The stage has neither the checkout's programs nor its `ignore-scripts`. */
function runInStage(root: string, cwd: string, command: string): Promise<string> {
  const prefix = join(root, 'usr/local');
  const systemPath = (process.env['PATH'] ?? '').split(delimiter).filter((path) => !path.startsWith(ROOT));
  const variables = [`npm_config_prefix=${prefix}`, `PATH=${[join(prefix, 'bin'), ...systemPath].join(delimiter)}`];
  return run(cwd, 'env', '-u', 'npm_config_ignore_scripts', ...variables, 'sh', '-c', command);
}

function matching(context: string, globs: readonly string[]): string[] {
  const pattern = new RegExp(`^(${globs.join('|').replaceAll('.', '\\.').replaceAll('*', '.*')})$`);
  return ['.', ...readdirSync(context)].filter((name) => pattern.test(name));
}
