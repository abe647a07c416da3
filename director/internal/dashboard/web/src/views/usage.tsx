// Requests, tokens and cost per API key or team.
import { useMemo, useState } from "preact/hooks";
import { useResource, withQuery } from "../api";
import { downloadCSV } from "../csv";
import { sum, tokensOf as tokens } from "../fleet";
import { capitalize, count, dayBefore, percent, plural, sentence, shortCount } from "../format";
import { type ViewProps, navigate } from "../route";
import type { UsageReport, UsageRow } from "../schema";
import { Bar, Card, type Column, Empty, Heading, KeyLink, Notice, type Option, Progress, Search, Select, Table, UserLink, Warnings, matches } from "../widgets";
import { UsageOverTime } from "./trends";

const recentDays: Option[] = [["1", "Today"], ["7", "Last 7 days"], ["30", "Last 30 days"]];

type Group = "team" | "key" | "user" | "model" | "region" | "day";
/** The columns of each grouping, by its name in the address. */
const groupings = new Map<string, Group[]>([
  ["model", ["key", "model"]], ["region", ["key", "region"]], ["day", ["key", "day"]], ["user", ["key", "user"]], ["none", ["key"]],
  ["team", ["team"]], ["team-key", ["team", "key"]], ["team-model", ["team", "model"]],
]);

const minChartDays = 7;
const keptDays = 62;
const keptMonths = 13;

const monthName = new Intl.DateTimeFormat("en", { month: "long", year: "numeric", timeZone: "UTC" });
const shownCost = new Intl.NumberFormat("en", { minimumFractionDigits: 2, maximumFractionDigits: 2 });
const exportedCost = new Intl.NumberFormat("en", { maximumFractionDigits: 9, useGrouping: false });
const cost = (amount = 0): string => (amount > 0 && amount < 0.005 ? "< 0.01" : shownCost.format(amount));

/** Returns the start of the month that is the given number of months after that of a time. */
function monthAfter(time: string, months: number): Date {
  const at = new Date(time);
  return new Date(Date.UTC(at.getUTCFullYear(), at.getUTCMonth() + months));
}

const calendarMonths = (now: string): Option[] =>
  Array.from({ length: keptMonths + 1 }, (_, ago) => monthAfter(now, -ago)).map((month) => [month.toISOString().slice(0, 7), monthName.format(month)]);

const isMonth = (period: string): boolean => period.includes("-");

/** Returns the first and last day of a month, or of a number of recent days. */
function daysOf(period: string, now: string): { since: string; until: string } {
  const today = dayBefore(now, 0);
  if (!isMonth(period)) return { since: dayBefore(now, Number(period) - 1), until: today };
  return { since: `${period}-01`, until: today.startsWith(period) ? today : dayBefore(monthAfter(period, 1).toISOString(), 1) };
}

function exportUsage({ since, until, warnings }: UsageReport, groups: Group[], rows: UsageRow[], hasCost: boolean): void {
  const counts = ["requests", "input_tokens", "cached_tokens", "output_tokens", "estimated_tokens", "provider_tokens"] as const;
  downloadCSV(`rhumb-usage-${since}-to-${until}${warnings?.length ? "-incomplete" : ""}.csv`, [...groups, ...counts, ...(hasCost ? ["cost" as const] : [])],
    rows.map((row) => ({ provider_tokens: 0, ...row, cost: exportedCost.format(row.cost ?? 0) })));
}

const groupColumn = (group: Group): Column<UsageRow> => [capitalize(group), (row) => {
  const name = row[group];
  if (!name) return <span class="muted">No {group}</span>;
  if (group === "user") return <UserLink of={row.key ?? ""} name={name} />;
  return group === "key" ? <KeyLink id={name} /> : name;
}, "group"];

/** Shows a count in full, or abbreviated on phones. */
const Total = ({ n }: { n: number }) => <><span class="wide">{count(n)}</span><span class="narrow">{shortCount(n)}</span></>;

export function UsageView({ overview, params }: ViewProps) {
  const periods = [...recentDays, ...calendarMonths(overview.time)];
  const period = periods.find(([value]) => value === (params.month ?? params.days))?.[0] ?? "1";
  const days = daysOf(period, overview.time);
  const hasDays = days.until > dayBefore(overview.time, keptDays);
  const offered = [...groupings].filter(([name]) => name !== "region" || !overview.standalone).filter(([name]) => name !== "day" || hasDays);
  const [by, groups] = offered.find(([name]) => name === params.by) ?? offered[0]!;
  const show = (period: string, by: string) => navigate("usage", { [isMonth(period) ? "month" : "days"]: period, by });
  const [filter, setFilter] = useState("");
  const every = period === "1" ? 10_000 : 60_000;
  const usage = useResource<UsageReport>(withQuery("usage", { ...days, by: groups.join() }), { every });

  const sorted = useMemo(() => usage.data?.rows.toSorted((a, b) => tokens(b) - tokens(a)) ?? [], [usage.data]);
  const rows = useMemo(() => sorted.filter((row) => matches(filter, ...groups.map((group) => row[group]))), [sorted, filter, groups]);
  const total = sum(rows, tokens);
  const estimated = sum(rows, (row) => row.estimated_tokens ?? 0);
  const hasCost = groups.includes("team") || sorted.some((row) => row.cost);
  const costColumn: Column<UsageRow>[] = hasCost ? [["Cost", (row) => cost(row.cost), "number"]] : [];
  const totalCost = hasCost ? `, cost ${cost(sum(rows, (row) => row.cost ?? 0))}` : "";
  return (
    <>
      <Heading title="Usage" lead={`Requests, tokens and cost${overview.standalone ? "" : " in all regions"}. Days and months are in UTC.`}>
        <Search label="Filter usage" value={filter} onChange={setFilter} />
        <Select label="Period" value={period} options={periods} onChange={(value) => show(value, by)} />
        <Select label="Grouping" value={by} options={offered.map(([name, columns]) => [name, `By ${columns.join(" and ")}`])}
          onChange={(value) => show(period, value)} />
      </Heading>
      <Warnings of={usage.data?.warnings} />
      {usage.data?.corrections?.map((text) => <Notice tone="neutral">{sentence(text)}</Notice>)}
      {!filter && hasDays && <UsageOverTime days={period === "1" ? daysOf(String(minChartDays), overview.time) : days} every={every} now={overview.time} />}
      <Progress of={usage} />
      {usage.data && (
        <Card title={`${plural(sum(rows, (row) => row.requests), "request")}, ${plural(total, "token")}${totalCost}`}
          aside={rows.length > 0 && <button onClick={() => exportUsage(usage.data!, groups, rows, hasCost)}>Export CSV</button>}
          lead={estimated > 0.0005 * total && <span class="muted">{percent(estimated / total)} of the tokens are estimated</span>}>
          {rows.length === 0 ? <Empty>No requests match.</Empty> : (
            <Table label="Usage" rows={rows} id={(row) => JSON.stringify([row.team, row.key, row.user, row.model, row.region, row.day])} limit={50} columns={[
              ...groups.map(groupColumn),
              ["Requests", (row) => <Total n={row.requests} />, "number"],
              ["Input", (row) => count(row.input_tokens), "number wide"],
              ["Cached input", (row) => count(row.cached_tokens), "number wide"],
              ["Output", (row) => count(row.output_tokens), "number wide"],
              ["Tokens", (row) => <Total n={tokens(row)} />, "number"],
              ...costColumn,
              ["Share of tokens", (row) => (
                <span class="meter"><Bar fraction={tokens(row) / total} tone="accent" /><span class="meter-value">{percent(tokens(row) / total)}</span></span>
              ), "detours wide"],
            ]} />
          )}
        </Card>
      )}
    </>
  );
}
