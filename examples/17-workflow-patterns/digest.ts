// Collects a user's notifications into one mail. After the mail, the next notification starts a new run under the same id.
import { Signal, Workflow, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

export interface Mailer {
  send(user: string, lines: readonly string[]): Promise<void>;
}

const Input = z.object({ collectMs: z.number() });

@Workflow('digest', { version: 1, input: Input, idReuse: 'after-end' })
export class Digest {
  readonly #lines: string[] = [];

  constructor(private readonly mailer: Mailer) {}

  @Signal(z.string())
  notify(line: string): void {
    this.#lines.push(line);
  }

  async run(flow: ExtendedFlow<Digest>, { collectMs }: z.output<typeof Input>): Promise<void> {
    // A notification can arrive while the mail is being sent.
    do {
      await flow.sleep('collect', collectMs);
      const lines = this.#lines.splice(0);
      await flow.step('send', () => this.mailer.send(flow.id, lines));
      await flow.handlersFinished();
    } while (this.#lines.length > 0);
  }
}
