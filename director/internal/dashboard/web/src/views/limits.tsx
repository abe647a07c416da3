// How much of its fleet-wide limits each API key has used.
import { useResource } from "../api";
import { count, missing, percent, shortCount } from "../format";
import { href } from "../route";
import type { UsageKeyLimits, UsageLimit, UsageLimits } from "../schema";
import { Bar, Card, type Column, Progress, Table, matches } from "../widgets";

const limitNames = {
  requests_per_minute: "Requests per minute", concurrent_streams: "Concurrent requests",
  tokens_per_minute: "Tokens per minute", tokens_per_day: "Tokens today",
};

function Used({ limit: { used, limit } }: { limit: UsageLimit }) {
  const fraction = used / limit;
  return (
    <>
      <span class="meter">
        <Bar fraction={fraction} tone={fraction >= 1 ? "critical" : fraction >= 0.8 ? "warning" : "accent"} />
        <span class="meter-value">{percent(fraction)}</span>
      </span>
      <span class="muted">{shortCount(used)} of {shortCount(limit)}</span>
    </>
  );
}

const limitColumns = Object.entries(limitNames).map(([name, heading]): Column<UsageKeyLimits> => [heading, ({ limits }) => {
  const limit = limits.find((x) => x.name === name);
  return limit ? <Used limit={limit} /> : <span class="muted">{missing}</span>;
}, "wide"]);

/** Lists a key's limits one below the other, for phones. */
const AllLimits = ({ limits }: UsageKeyLimits) =>
  limits.map((limit) => <div class="narrow-block">{limitNames[limit.name as keyof typeof limitNames]}<Used limit={limit} /></div>);

/** Shows nothing unless a key with limits was used today. */
export function Limits({ filter }: { filter: string }) {
  const limits = useResource<UsageLimits>("limits?limit=500", { every: 5000 });
  const rows = limits.data?.keys.filter(({ key }) => matches(filter, key)) ?? [];
  if (rows.length === 0 && !limits.error) return null;
  const unread = limits.data?.warnings?.length;
  return (
    <Card title="Limits" aside={<span class="muted">Fullest first{unread && ". Refusals at agents that were not read are missing."}</span>}>
      <Progress of={limits} />
      <Table label="Limits" rows={rows} id={({ key }) => key} limit={6} columns={[
        ["Key", (row) => <><a class="name" href={href("requests", { key: row.key, show: "latest" })}>{row.key}</a>{AllLimits(row)}</>],
        ...limitColumns,
        ["Refused today", ({ refused }) => <span class={refused ? "" : "muted"}>{count(refused)}</span>, "number"],
      ]} />
    </Card>
  );
}
