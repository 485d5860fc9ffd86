// The parent's side of a variant's process. A child that fails ends the whole run: a benchmark with holes is none.
import { fork, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { deoptimizationFlags, findRepeatedDeoptimizations } from './deoptimizations.js';
import type { Measurement, Variant } from './variant.js';

export type ChildMessage = { readonly ready: true } | { readonly measurement: Measurement };

export class VariantProcess {
  readonly #child: ChildProcess;
  readonly #variant: Variant;
  /** Exists only if the variant limits its deoptimizations. */
  readonly #traceFile: string;

  private constructor(root: string, benchmark: string, variant: Variant) {
    this.#variant = variant;
    this.#traceFile = join(root, `deoptimizations-${randomUUID()}`);
    this.#child = fork(join(root, 'bench', 'harness', 'child.js'), [benchmark, variant.name], {
      execArgv: [
        '--expose-gc',
        // Otherwise V8 collects while the variant waits for its turn, and discards the code that it has compiled.
        '--no-memory-reducer',
        // A profile of the parent alone would tell nothing: `node --cpu-prof` is meant for the children.
        ...process.execArgv.filter((flag) => flag.startsWith('--cpu-prof')),
        ...(variant.maxDeoptimizations === undefined ? [] : deoptimizationFlags(this.#traceFile)),
      ],
      // Nothing but the report may reach standard output.
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
  }

  /** @param root where the compiled code is. Resolves when the variant is warm. */
  static async start(root: string, benchmark: string, variant: Variant): Promise<VariantProcess> {
    const started = new VariantProcess(root, benchmark, variant);
    await started.#answer();
    return started;
  }

  async measure(): Promise<Measurement> {
    const answer = this.#answer();
    this.#child.send('measure');
    const message = await answer;
    if ('measurement' in message) return message.measurement;
    throw new Error(`${this.#variant.name} sent no measurement`);
  }

  /** Lets the child end by itself, so that a profiler in it can write its file. */
  async end(): Promise<void> {
    const exited = once(this.#child, 'exit');
    this.#child.disconnect();
    await exited;
    this.#checkDeoptimizations();
  }

  #checkDeoptimizations(): void {
    const { name, maxDeoptimizations } = this.#variant;
    if (maxDeoptimizations === undefined) return;
    const repeated = findRepeatedDeoptimizations(readFileSync(this.#traceFile, 'utf8'), maxDeoptimizations);
    if (repeated.length > 0) throw new Error(`in "${name}", ${repeated.join(', and ')} (limit ${maxDeoptimizations})`);
  }

  #answer(): Promise<ChildMessage> {
    return new Promise((resolve, reject) => {
      const exited = (code: number | null): void =>
        reject(new Error(`the process of "${this.#variant.name}" ended with ${code}`));
      this.#child.once('exit', exited);
      this.#child.once('message', (message) => {
        this.#child.off('exit', exited);
        resolve(message as ChildMessage);
      });
    });
  }
}
