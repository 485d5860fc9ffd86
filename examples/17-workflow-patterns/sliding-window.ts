// Imports pages with a fixed number of children at a time. The children are detached, so they keep running while the
// parent calls `continueAsNew` to keep its history short.
import { Query, Workflow, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

export interface Pages {
  /** Returns the number of rows. */
  load(page: number): Promise<number>;
}

@Workflow('import-page', { version: 1, input: z.number() })
export class ImportPage {
  constructor(private readonly pages: Pages) {}

  run(flow: ExtendedFlow<ImportPage>, page: number): Promise<number> {
    return flow.step('load', () => this.pages.load(page));
  }
}

export const WINDOW = 3;
const STARTS_PER_RUN = 4;

const Input = z.object({
  pages: z.number(),
  carried: z.object({ nextPage: z.number(), rows: z.number(), running: z.array(z.string()) }).optional(),
});

@Workflow('import', { version: 1, input: Input })
export class Import {
  #rows = 0;

  @Query()
  rows(): number {
    return this.#rows;
  }

  async run(flow: ExtendedFlow<Import>, { pages, carried }: z.output<typeof Input>): Promise<number> {
    const firstPage = carried?.nextPage ?? 0;
    this.#rows = carried?.rows ?? 0;
    const running = new Map<string, Promise<{ id: string; rows: number }>>();
    const watch = (id: string): void => {
      const result = flow.handle(ImportPage, id).result();
      running.set(
        id,
        result.then((rows) => ({ id, rows })),
      );
    };
    const finishOne = async (): Promise<void> => {
      const { id, rows } = await Promise.race(running.values());
      running.delete(id);
      this.#rows += rows;
    };

    for (const id of carried?.running ?? []) watch(id);
    for (let page = firstPage; page < pages; page++) {
      if (page === firstPage + STARTS_PER_RUN) {
        return flow.continueAsNew({
          pages,
          carried: { nextPage: page, rows: this.#rows, running: [...running.keys()] },
        });
      }
      if (running.size === WINDOW) await finishOne();
      watch((await flow.startChild(ImportPage, page, { id: `${flow.id}/${page}` })).id);
    }
    while (running.size > 0) await finishOne();
    return this.#rows;
  }
}
