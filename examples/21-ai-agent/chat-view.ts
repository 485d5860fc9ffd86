// What a browser does with `EventSource`: it shows the text so far, and continues after its last event.
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';

type TokenEvent = { kind: 'chunk'; source: string; value: string } | { kind: 'reset'; source: string };

export class ChatView {
  hasEnded = false;
  #hasFailed = false;
  #chunks: Extract<TokenEvent, { kind: 'chunk' }>[] = [];
  #lastEventId: string | undefined;

  get text(): string {
    if (this.#hasFailed) return 'Sorry, something went wrong.';
    return this.#chunks.map(({ value }) => value).join('');
  }

  /** Reads until the connection ends, or until it has received `maxEvents`. */
  async connect(url: string, maxEvents = Infinity): Promise<void> {
    const headers = this.#lastEventId === undefined ? {} : { 'last-event-id': this.#lastEventId };
    const response = await fetch(url, { headers });
    if (!response.ok || response.body === null) throw new Error(`${url} answered ${response.status}`);
    const input = Readable.fromWeb(response.body);
    const fields = new Map<string, string>();
    let events = 0;
    for await (const line of createInterface({ input })) {
      const [name = '', value = ''] = line.split(/: ?(.*)/s);
      if (line !== '') fields.set(name, value);
      else {
        this.#show(fields);
        if (++events === maxEvents) break;
      }
    }
    input.destroy();
  }

  #show(fields: ReadonlyMap<string, string>): void {
    // Only `end` and `gone` have a name.
    this.hasEnded = fields.has('event');
    this.#hasFailed = this.hasEnded && fields.get('data') !== 'completed';
    if (this.hasEnded) return;
    const event = JSON.parse(fields.get('data') ?? '') as TokenEvent;
    // A reset withdraws the text of a model call that is made again.
    if (event.kind === 'reset') this.#chunks = this.#chunks.filter(({ source }) => source !== event.source);
    else this.#chunks.push(event);
    this.#lastEventId = fields.get('id');
  }
}
