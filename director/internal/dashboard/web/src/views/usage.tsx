// Requests and tokens per API key.
import { useState } from "preact/hooks";
import { useResource, withQuery } from "../api";
import { sum } from "../fleet";
import { capitalize, count, percent, plural, shortCount } from "../format";
import { type ViewProps, navigate } from "../route";
import type { UsageReport, UsageRow } from "../schema";
import { Bar, Card, type Column, Empty, Heading, type Option, Progress, Search, Select, Table, Warnings, matches } from "../widgets";
import { Limits } from "./limits";

const periods: Option[] = [["1", "Today"], ["7", "Last 7 days"], ["30", "Last 30 days"]];
const splits: Option[] = [["model", "By key and model"], ["region", "By key and region"], ["day", "By key and day"], ["none", "By key"]];

const tokens = (row: UsageRow): number => row.input_tokens + row.output_tokens;

/** Shows a count in full, or abbreviated on phones. */
const Total = ({ n }: { n: number }) => <><span class="wide">{count(n)}</span><span class="narrow">{shortCount(n)}</span></>;

export function UsageView({ overview, params }: ViewProps) {
  const days = periods.find(([value]) => value === params.days)?.[0] ?? "1";
  const by = splits.find(([value]) => value === params.by)?.[0] ?? "model";
  const [filter, setFilter] = useState("");
  const since = new Date(Date.parse(overview.time) - (Number(days) - 1) * 86_400_000).toISOString().slice(0, 10);
  const usage = useResource<UsageReport>(withQuery("usage", { since, by: by === "none" ? "key" : `key,${by}` }), { every: 10_000 });

  const detail = (row: UsageRow) => row.model ?? row.region ?? row.day ?? "";
  const rows = (usage.data?.rows ?? []).filter((row) => matches(filter, row.key, detail(row))).sort((a, b) => tokens(b) - tokens(a));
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
      <Progress of={usage} />
      <Warnings of={usage.data?.warnings} />
      <Limits filter={filter} />
      {usage.data && (
        <Card title={`${plural(sum(rows, (row) => row.requests), "request")}, ${plural(total, "token")}`}
          aside={estimated > 0 && <span class="muted">{percent(estimated / total)} of the tokens are estimated</span>}>
          {rows.length === 0 ? <Empty>No requests match.</Empty> : (
            <Table label="Usage" rows={rows} id={(row) => JSON.stringify([row.key, detail(row)])} limit={50} columns={[
              ["Key", (row) => (row.key ? <strong>{row.key}</strong> : <span class="muted">No key</span>)],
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
