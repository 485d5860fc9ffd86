// Checks that each effect and answer in the ledger belongs to the right run, and that nothing was lost silently.
import type { IdReusePolicy } from 'pulsework/workflow';
import type { IdentityLedger, Send, Stop } from './identity-ledger.js';

export function identityViolations(ledger: IdentityLedger, idReuse: IdReusePolicy): string[] {
  return [
    ...ledger.violations,
    ...repeatedEffects(ledger),
    ...ledger.sends.flatMap((send) => lostSignal(send, ledger, idReuse) ?? []),
    ...ledger.sends.flatMap((send) => foreignResults(send, ledger, idReuse)),
    ...unexplainedStops(ledger),
    ...ledger.stops.flatMap((stop) => lostEarlyCancellation(stop, ledger) ?? []),
  ];
}

function repeatedEffects({ beginnings, readers }: IdentityLedger): string[] {
  const starts = beginnings.map(({ id, token }) => `${token} as ${id}`);
  return [
    ...starts.filter((start, at) => starts.indexOf(start) < at).map((start) => `start took effect twice: ${start}`),
    ...[...readers]
      .filter(([, tokens]) => tokens.size > 1)
      .map(([label, tokens]) => `signal reached two runs: ${label} reached ${[...tokens].join(' and ')}`),
  ];
}

function lostSignal({ id, order, token, message }: Send, ledger: IdentityLedger, idReuse: IdReusePolicy) {
  if (message === undefined || ledger.readers.has(message.label)) return undefined;
  const mayBeStopped = ledger.stops.some(
    (stop) => stop.id === id && (stop.order > order || stop.holder === undefined || stop.holder === 'none'),
  );
  // A signal begins at most one run.
  const hasBegunRun = ledger.endings.some((ending) => ending.token === token);
  if (token !== undefined && idReuse === 'after-end' && !mayBeStopped && !hasBegunRun) {
    return `signal with start began no run: ${message.label}`;
  }
  // The notice of a buffered signal covers its expiry, but not its loss after a start.
  const isReported = ledger.logs.some(
    (line) =>
      line.text.includes(message.eventId) &&
      (!line.text.includes('buffered') || !ledger.beginnings.some((run) => run.id === id && run.order > line.order)),
  );
  return isReported ? undefined : `signal lost silently: ${message.label}`;
}

function foreignResults(send: Send, ledger: IdentityLedger, idReuse: IdReusePolicy): string[] {
  if (idReuse === 'never') return [];
  // A completed run passes an unread signal on, unless its id cannot be reused.
  const mustBeRead = send.message !== undefined && idReuse === 'after-end';
  return send.results
    .filter(({ token, seen }) =>
      mustBeRead ? token !== send.token && !seen.includes(send.message.label) : !mayHaveTaken(token, send, ledger),
    )
    .map(({ token }) => `result of another run: the handle of ${send.token} returned that of ${token}`);
}

/** Calls take effect in order, so the first start after a stop has the id, even while the stopped run compensates. */
function successorOfHolder({ id, order, holder }: Send, { stops, sends }: IdentityLedger): string | undefined {
  // The handle of an earlier run stops nothing.
  const stop = stops
    .filter(({ through }) => through === undefined || [through.token, through.holder].includes(holder))
    .find((each) => each.id === id && [holder, undefined].includes(each.holder));
  return (
    stop &&
    sends.find((each) => each.id === id && each.token !== undefined && each.order > stop.order && each.order < order)
      ?.token
  );
}

function mayHaveTaken(token: string, send: Send, ledger: IdentityLedger): boolean {
  const { token: own, holder, message } = send;
  if (token === own || holder === undefined || token === holder || token === successorOfHolder(send, ledger)) {
    return true;
  }
  // An unread signal moves from run to run until one reads it.
  return message !== undefined && (ledger.readers.get(message.label)?.has(token) ?? true);
}

/** Each call ends at most one run, and only one that it was meant for. */
function unexplainedStops(ledger: IdentityLedger): string[] {
  const endings = ledger.endings.filter(({ status }) => status === 'cancelled' || status === 'terminated');
  const explained = new Map<Stop, (typeof endings)[number]>();
  const explain = (ending: (typeof endings)[number], tried: Set<Stop>): boolean =>
    ledger.stops.some((stop) => {
      const { id, status, order, holder, through } = stop;
      if (id !== ending.id || status !== ending.status || order > ending.order || tried.has(stop)) return false;
      if (holder !== undefined && holder !== 'none' && holder !== ending.token) return false;
      if (through !== undefined && !stop.isSignalUnread && !mayHaveTaken(ending.token, through, ledger)) return false;
      tried.add(stop);
      const other = explained.get(stop);
      return (other === undefined || explain(other, tried)) && explained.set(stop, ending).size > 0;
    });
  return endings
    .filter((ending) => !explain(ending, new Set()))
    .map(({ token, status }) => `stopped without a call: ${token} was ${status}`);
}

function lostEarlyCancellation({ id, status, order, holder, through }: Stop, { endings }: IdentityLedger) {
  if (status !== 'cancelled' || holder !== 'none' || through !== undefined) return undefined;
  const next = endings.find((ending) => ending.id === id && ending.order > order);
  if (next === undefined || next.status === 'cancelled' || next.status === 'terminated') return undefined;
  return `early cancellation lost: ${next.token} ended as ${next.status}`;
}
