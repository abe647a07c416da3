// Formatting of numbers, times and names.

/** Stands for a value that is unknown. */
export const missing = "–";

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const tenths = new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });
const abbreviated = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const dates = new Intl.DateTimeFormat("en-US", { dateStyle: "medium", timeZone: "UTC" });
const conjunction = new Intl.ListFormat("en-GB");
const countries = new Intl.DisplayNames("en", { type: "region" });

export const count = (n: number): string => whole.format(n);
export const shortCount = (n: number): string => (n < 100_000 ? whole : abbreviated).format(n);
export const decimal = (n: number): string => (Math.abs(n) < 100 ? tenths : whole).format(n);
export const plural = (n: number, noun: string): string => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
export const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);
export const sentence = (text: string): string => capitalize(text.endsWith(".") ? text : `${text}.`);

export function percent(fraction: number): string {
  if (!Number.isFinite(fraction)) return missing;
  return fraction > 0.0005 && fraction < 0.005 ? "<1%" : `${count(fraction * 100)}%`;
}

export function duration(ms: number): string {
  if (ms < 1000) return `${count(ms)} ms`;
  if (ms < 10_000) return `${decimal(ms / 1000)} s`;
  if (ms < 120_000) return `${count(ms / 1000)} s`;
  return ms < 7_200_000 ? `${count(ms / 60_000)} min` : `${count(ms / 3_600_000)} h`;
}

/** Formats a time in the browser's time zone, with the date if it is not today or isDated is set. */
export function time(at: string | number, isDated = false): string {
  const date = new Date(at);
  const clock = date.toLocaleTimeString("en-GB");
  if (!isDated && date.toDateString() === new Date().toDateString()) return clock;
  return `${date.toLocaleDateString("en-US", { month: "short", day: "numeric" })}, ${clock}`;
}

/** Formats a day in UTC, in which usage is counted. */
export const date = (at: string): string => dates.format(new Date(at));

/** Returns the UTC day that lies some days before now, as the admin API writes it. */
export const dayBefore = (now: string, days: number): string => new Date(Date.parse(now) - days * 86_400_000).toISOString().slice(0, 10);

/** Names the time zone that time uses, such as "UTC" or "GMT+1". */
export const timeZone = (): string | undefined =>
  new Intl.DateTimeFormat("en-GB", { timeZoneName: "short" }).formatToParts().find(({ type }) => type === "timeZoneName")?.value;

/** Returns the country's name for a cell that is a country, and otherwise the cell's ID. */
export const cellName = (cell: string): string => (/^[A-Z]{2}$/.test(cell) ? (countries.of(cell) ?? cell) : cell);

/** Joins items in a sentence. If there are more than most, the last place counts the rest. */
export function list(items: string[], most = 3): string {
  return conjunction.format(items.length > most ? [...items.slice(0, most - 1), `${items.length - most + 1} more`] : items);
}

/** Marks a name within a sentence, as the admin API does. */
export const marked = (name: string): string => (name.includes("`") ? JSON.stringify(name).replaceAll("`", "\\x60") : `\`${name}\``);

export const markedList = (names: string[], most?: number): string => list(names.map(marked), most);

/** Splits a sentence into its text, at even indices, and its marked names. */
export const splitMarked = (text: string): string[] => text.split(/`([^`\n]+)`/);

/** Returns a sentence without its marks. */
export const unmarked = (text: string): string => splitMarked(text).join("");

/** Quotes text as one word for a POSIX shell. */
export const shellWord = (text: string): string =>
  /^[\w@%+:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
