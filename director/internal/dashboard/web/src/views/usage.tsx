// Requests and tokens per API key.
import { useMemo, useState } from "preact/hooks";
import { useResource, withQuery } from "../api";
import { downloadCSV } from "../csv";
import { sum, tokensOf as tokens } from "../fleet";
import { capitalize, count, dayBefore, percent, plural, shortCount } from "../format";
import { type ViewProps, navigate } from "../route";
import type { UsageReport, UsageRow } from "../schema";
import { Bar, Card, type Column, Empty, Heading, KeyLink, type Option, Progress, Search, Select, Table, Warnings, matches } from "../widgets";
import { UsageOverTime } from "./trends";

const periods: Option[] = [["1", "Today"], ["7", "Last 7 days"], ["30", "Last 30 days"]];
const splits: Option[] = [["model", "By key and model"], ["region", "By key and region"], ["day", "By key and day"], ["none", "By key"]];

const minChartDays = 7;

const detail = (row: UsageRow): string => row.model ?? row.region ?? row.day ?? "";

function exportUsage({ since, until }: UsageReport, by: string, rows: UsageRow[]): void {
  const split = (["model", "region", "day"] as const).filter((field) => field === by);
  const counts = ["requests", "input_tokens", "cached_tokens", "output_tokens", "estimated_tokens", "provider_tokens"] as const;
  downloadCSV(`rhumb-usage-${since}-to-${until}.csv`, ["key", ...split, ...counts], rows.map((row) => ({ provider_tokens: 0, ...row })));
}

/** Shows a count in full, or abbreviated on phones. */
const Total = ({ n }: { n: number }) => <><span class="wide">{count(n)}</span><span class="narrow">{shortCount(n)}</span></>;

export function UsageView({ overview, params }: ViewProps) {
  const days = periods.find(([value]) => value === params.days)?.[0] ?? "1";
  const by = splits.find(([value]) => value === params.by)?.[0] ?? "model";
  const [filter, setFilter] = useState("");
  const since = dayBefore(overview.time, Number(days) - 1);
  const usage = useResource<UsageReport>(withQuery("usage", { since, by: by === "none" ? "key" : `key,${by}` }), { every: 10_000 });

  const sorted = useMemo(() => usage.data?.rows.toSorted((a, b) => tokens(b) - tokens(a)) ?? [], [usage.data]);
  const rows = useMemo(() => sorted.filter((row) => matches(filter, row.key, detail(row))), [sorted, filter]);
  const total = sum(rows, tokens);
  const estimated = sum(rows, (row) => row.estimated_tokens ?? 0);
  const split: Column<UsageRow>[] = by === "none" ? [] : [[capitalize(by), detail]];
  return (
    <>
      <Heading title="Usage" lead={`Requests and tokens per API key${overview.standalone ? "" : " in all regions"}. Days are in UTC.`}>
        <Search label="Filter usage" value={filter} onChange={setFilter} />
        <Select label="Period" value={days} options={periods} onChange={(value) => navigate("usage", { days: value, by })} />
        <Select label="Grouping" value={by} options={splits.filter(([value]) => value !== "region" || !overview.standalone)}
          onChange={(value) => navigate("usage", { days, by: value })} />
      </Heading>
      <Warnings of={usage.data?.warnings} />
      {!filter && <UsageOverTime days={Math.max(minChartDays, Number(days))} now={overview.time} />}
      <Progress of={usage} />
      {usage.data && (
        <Card title={`${plural(sum(rows, (row) => row.requests), "request")}, ${plural(total, "token")}`}
          aside={rows.length > 0 && <button onClick={() => exportUsage(usage.data!, by, rows)}>Export CSV</button>}
          lead={estimated > 0.0005 * total && <span class="muted">{percent(estimated / total)} of the tokens are estimated</span>}>
          {rows.length === 0 ? <Empty>No requests match.</Empty> : (
            <Table label="Usage" rows={rows} id={(row) => JSON.stringify([row.key, detail(row)])} limit={50} columns={[
              ["Key", (row) => (row.key ? <KeyLink id={row.key} /> : <span class="muted">No key</span>)],
              ...split,
              ["Requests", (row) => <Total n={row.requests} />, "number"],
              ["Input", (row) => count(row.input_tokens), "number wide"],
              ["Cached input", (row) => count(row.cached_tokens), "number wide"],
              ["Output", (row) => count(row.output_tokens), "number wide"],
              ["Tokens", (row) => <Total n={tokens(row)} />, "number"],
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
