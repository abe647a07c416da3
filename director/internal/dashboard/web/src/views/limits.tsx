// The limits of keys, teams and users, and their use.
import { count, date, missing, plural, shortCount, time } from "../format";
import type { UsageKeyLimits } from "../schema";
import { Bar, Card, type Column, KeyLink, Table, UserLink } from "../widgets";

/** A key or team. Its limits are in the units of a keys file. */
export interface Limited { limits?: Record<string, number>; use?: UsageKeyLimits }

export const limitNames = [
  ["requests_per_minute", "Requests per minute"], ["concurrent_streams", "Concurrent requests"],
  ["tokens_per_minute", "Tokens per minute"], ["tokens_per_day", "Tokens per day"],
  ["tokens_per_month", "Tokens per month"], ["budget", "Monthly budget"],
] as const;

const amounts = new Intl.NumberFormat("en-US", { maximumFractionDigits: 2, maximumSignificantDigits: 2, roundingPriority: "morePrecision" });

/** Converts a number of GET /api/v1/limits, which has budgets in billionths. */
const inUnits = (name: string, n: number): number => (name === "budget" ? n / 1e9 : n);

export const limitsOf = (use: UsageKeyLimits): Record<string, number> =>
  Object.fromEntries(use.limits.map(({ name, limit }) => [name, inUnits(name, limit)]));

function Limit({ row, name }: { row: Limited; name: string }) {
  const limit = row.limits?.[name];
  const use = row.use?.limits.find((x) => x.name === name);
  const format = (n: number) => (name === "budget" ? amounts.format(n) : shortCount(n));
  if (!limit) return <span class="muted">{missing}</span>;
  if (!use) return <span>{format(limit)}</span>;
  const fraction = use.used / use.limit;
  return (
    <span class="quota">
      <span>{format(inUnits(name, use.used))} of {format(limit)}</span>
      <Bar fraction={fraction} tone={fraction >= 1 ? "critical" : fraction >= 0.8 ? "warning" : "accent"} />
    </span>
  );
}

/** Describes the limits of a key for each of its users. */
export const describeUserLimits = (limits: Record<string, number> = {}): string[] =>
  limitNames.filter(([name]) => limits[name]).map(([name, heading]) => `${heading} for each user: ${amounts.format(limits[name]!)}`);

/** Names the period of the refusals, which an agent counts only since its start. */
const refusalPeriod = (since?: string): string => (since ? `since ${time(since)}` : "today");

/** Returns a column for each limit that any of the rows has, and one for refusals. */
export function limitColumns(rows: Limited[], since?: string): Column<Limited>[] {
  const inUse = limitNames.filter(([name]) => rows.some((row) => row.limits?.[name]));
  return [
    ...inUse.map(([name, heading]): Column<Limited> => [heading, (row) => <Limit row={row} name={name} />, "limit wide"]),
    ["Limits", (row) => inUse.map(([name, heading]) =>
      row.limits?.[name] && <div class="spread">{heading}<Limit row={row} name={name} /></div>), "wide narrow below"],
    [`Refused ${refusalPeriod(since)}`, ({ use }) => (use ? count(use.refused) : <span class="muted">{missing}</span>), "number"],
  ];
}

export function Teams({ teams, now, since }: { teams: UsageKeyLimits[]; now: string; since?: string }) {
  if (teams.length === 0) return null;
  const rows = teams.map((use) => ({ name: use.team ?? "", limits: limitsOf(use), use }));
  const today = new Date(now);
  const nextMonth = new Date(Date.UTC(today.getUTCFullYear(), today.getUTCMonth() + 1)).toISOString();
  return (
    <Card title={plural(rows.length, "team")} aside={<span class="muted">Monthly limits start again on {date(nextMonth)}</span>}>
      <Table label="Teams" rows={rows} id={({ name }) => name} limit={10} columns={[["Team", ({ name }) => name], ...limitColumns(rows, since)]} />
    </Card>
  );
}

/** Lists the users that have exceeded a limit today. */
export function RefusedUsers({ users, since }: { users: UsageKeyLimits[]; since?: string }) {
  if (users.length === 0) return null;
  const rows = users.map((use) => ({ key: use.key, name: use.user ?? "", limits: limitsOf(use), use }));
  return (
    <Card title={`${plural(rows.length, "user")} refused ${refusalPeriod(since)}`}>
      <Table label="Refused users" rows={rows} id={({ key, name }) => JSON.stringify([key, name])} limit={10} columns={[
        ["User", ({ key, name }) => <><UserLink of={key} name={name} /> <span class="muted">of</span> <KeyLink id={key} /></>],
        ...limitColumns(rows, since),
      ]} />
    </Card>
  );
}
