// A drill causes an incident on real servers, follows its section of the manual, and checks a ledger.
import type { Site } from './site.js';

export interface Drill {
  /** The outcome that it checks, as in the title of a test. */
  readonly title: string;
  /** The headings of the sections that it follows. */
  readonly sections: readonly string[];
  /** The config file of its project. */
  readonly service: URL;
  /** The servers that it stops or reconfigures, and therefore cannot share. */
  readonly owns?: readonly ('broker' | 'database')[];
  /** Keys of `broker.conf`, for a broker of its own. */
  readonly brokerSettings?: Readonly<Record<string, string | number | boolean>>;
  /** @throws if the page's advice fails or does harm */
  run(site: Site): Promise<void>;
}

/** The drills of one incident page. */
export interface PageDrills {
  readonly drills: readonly Drill[];
  /** The `##` heading that has the incident procedures, in a guide that also teaches its subject. @default the page */
  readonly under?: string;
  /** Sections that mention a dangerous action without telling the reader to take it there, each with its reason. */
  readonly withoutProcedure?: Readonly<Record<string, string>>;
}
