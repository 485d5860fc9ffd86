// Formats numbers, times and names. An unknown number is shown as a dash.

const UNKNOWN = '–';
const whole = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 });
const twoDigits = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 2 });

function rounded(value: number): string {
  return (Math.abs(value) < 10 ? twoDigits : whole).format(value);
}

export function formatCount(count: number | undefined): string {
  return count === undefined ? UNKNOWN : whole.format(count);
}

export function plural(count: number, noun: string, nouns = `${noun}s`): string {
  return `${formatCount(count)} ${count === 1 ? noun : nouns}`;
}

export function formatRate(perSecond: number | undefined): string {
  return perSecond === undefined ? UNKNOWN : `${rounded(perSecond)}/s`;
}

export function formatDuration(ms: number | undefined): string {
  if (ms === undefined || !Number.isFinite(ms)) return UNKNOWN;
  if (ms < 999.5) return `${rounded(ms)} ms`;
  const seconds = Math.round(ms / 1_000);
  if (seconds < 60) return `${rounded(ms / 1_000)} s`;
  if (seconds < 3_600) return twoUnits(seconds, 60, 'min', 's');
  if (seconds < 86_400) return twoUnits(Math.floor(seconds / 60), 60, 'h', 'min');
  return twoUnits(Math.floor(seconds / 3_600), 24, 'd', 'h');
}

function twoUnits(amount: number, ratio: number, large: string, small: string): string {
  const rest = amount % ratio;
  return `${formatCount(Math.floor(amount / ratio))} ${large}${rest === 0 ? '' : ` ${rest} ${small}`}`;
}

export function formatBytes(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${rounded(bytes / 1_024 ** power)} ${units[power] ?? ''}`;
}

/** The browser's time zone at the given time, such as `UTC+05:30`. */
export function formatZone(ms: number): string {
  const minutes = -Math.round(new Date(ms).getTimezoneOffset());
  const offset = new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  return minutes === 0 ? 'UTC' : `UTC${minutes > 0 ? '+' : '-'}${offset}`;
}

/** Local time, such as `2025-03-01T14:05:09.000`. Undefined for an invalid time. */
export function toLocalIso(ms: number): string | undefined {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? undefined : local.toISOString().slice(0, -1);
}

/** Local time, such as `2025-03-01 14:05:09 UTC+01:00`. */
export function formatTime(ms: number): string {
  const local = toLocalIso(ms);
  return local === undefined ? UNKNOWN : `${local.replace('T', ' ').slice(0, -4)} ${formatZone(ms)}`;
}

/** Such as `5 min ago` or `in 2 h`. */
export function formatAge(ageMs: number): string {
  const seconds = Math.trunc(Math.abs(ageMs) / 1_000);
  if (seconds === 0) return 'now';
  const amount = formatDuration(seconds * 1_000)
    .split(' ', 2)
    .join(' ');
  return ageMs < 0 ? `in ${amount}` : `${amount} ago`;
}

/** The name without its tenant and namespace. */
export function shortTopic(name: string): string {
  return name.replace(/^(topic|(non-)?persistent):\/\/[^/]+\/[^/]+\//, '');
}
