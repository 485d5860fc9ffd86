// Decides whether a table can go on after its follower has lost the connection. A broker may compact and delete
// messages meanwhile, so the table goes on only if the reader shows that it has missed none.
import { seconds } from '../../core/base/options.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { TopicReader } from '../../ports/transport.js';

const RECONNECT_TIMEOUT_MS = seconds(30);
/** A broker that has deleted the last message sends nothing. Giving up too early only costs a new load. */
const FIRST_ENTRY_TIMEOUT_MS = seconds(1);

export interface ReconnectListener {
  readonly onDisconnected: (topic: string) => void;
  /** Every partition is connected again, and none has a gap. */
  readonly onResumed: () => void;
  /** The broker may have deleted unread messages while the reader was connected. */
  readonly onOvertaken: () => void;
  /** Must abort the signal. */
  readonly onPossibleGap: (topic: string) => void;
}

export function watchReconnects(
  reader: TopicReader,
  clock: Clock,
  signal: AbortSignal,
  { onDisconnected, onResumed, onOvertaken, onPossibleGap }: ReconnectListener,
): void {
  const timerByTopic = new Map<string, Timer>();
  const giveUpAfter = (topic: string, delayMs: number): void => {
    timerByTopic.get(topic)?.cancel();
    timerByTopic.set(
      topic,
      clock.setTimer(delayMs, () => onPossibleGap(topic)),
    );
  };
  signal.addEventListener('abort', () => {
    for (const timer of timerByTopic.values()) timer.cancel();
    timerByTopic.clear();
  });
  reader.onState(({ topic, state }) => {
    if (signal.aborted) return;
    if (state !== 'lost') return timerByTopic.has(topic) ? giveUpAfter(topic, FIRST_ENTRY_TIMEOUT_MS) : undefined;
    if (reader.onResumed === undefined) return onPossibleGap(topic);
    giveUpAfter(topic, RECONNECT_TIMEOUT_MS);
    onDisconnected(topic);
  });
  reader.onResumed?.((topic, mayHaveGap) => {
    timerByTopic.get(topic)?.cancel();
    if (!timerByTopic.delete(topic)) return mayHaveGap && !signal.aborted ? onOvertaken() : undefined;
    if (mayHaveGap) onPossibleGap(topic);
    else if (timerByTopic.size === 0) onResumed();
  });
}
