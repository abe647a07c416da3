// The API keys, with their limits and last use.
import { useMemo, useState } from "preact/hooks";
import { useResource } from "../api";
import { downloadCSV } from "../csv";
import { capitalize, date, dayBefore, list, plural } from "../format";
import { type ViewProps, navigate } from "../route";
import type { KeylistKey, KeylistList, UsageKeyLimits, UsageLimits } from "../schema";
import { Badge, Card, Empty, Heading, KeyLink, type Option, Progress, Search, Select, Table, Warnings, matches } from "../widgets";
import { RefusedUsers, Teams, describeUserLimits, limitColumns, limitNames, limitsOf } from "./limits";

/** A key with today's use of its limits, which is known for the fullest 500. */
type Row = KeylistKey & { use?: UsageKeyLimits };

const orders: Option[] = [["fullest", "Closest to a limit"], ["idle", "Longest unused"], ["name", "By name"]];

const fullness = ({ use }: Row): number => Math.max(0, ...(use?.limits ?? []).map(({ used, limit }) => used / limit));
const byLastUse = (a: Row, b: Row): number => (a.last_used ?? "").localeCompare(b.last_used ?? "");

const comparisons: Record<string, (a: Row, b: Row) => number> = {
  fullest: (a, b) => fullness(b) - fullness(a) || byLastUse(b, a),
  idle: byLastUse,
  name: (a, b) => a.id.localeCompare(b.id),
};

/** Adds the use of limits to the keys. It is all that is known of token subjects. */
function join(keys: KeylistKey[], uses: UsageKeyLimits[], today: string): Row[] {
  const rows = new Map<string, Row>(keys.map((key) => [key.id, key]));
  for (const use of uses) {
    const key: Row = rows.get(use.key) ?? { id: use.key, state: "", priority: "" };
    // A key with a monthly limit is reported all month.
    const isMonthly = use.limits.some(({ name }) => name === "budget" || name === "tokens_per_month");
    const lastUsed = isMonthly && rows.has(use.key) ? key.last_used : today;
    rows.set(use.key, { ...key, limits: { ...key.limits, ...limitsOf(use) }, use, last_used: lastUsed });
  }
  return [...rows.values()];
}

/** Describes the settings that have no column, unless they have their defaults. */
const settingsOf = (key: Row): string => [
  key.team && `Team ${key.team}`,
  key.models && `Only ${list(key.models)}`,
  key.regions && `In ${list(key.regions)}`,
  key.geographies && `Within ${list(key.geographies)}`,
  key.providers && `May use ${list(key.providers)}`,
  key.limits?.rate && `${key.limits.rate} requests/s per agent`,
  ...describeUserLimits(key.user_limits),
  ["low", "high"].includes(key.priority) && `Priority ${key.priority}`,
  key.expires && `Until ${date(key.expires)}`,
].filter(Boolean).join(" · ");

function exportKeys(rows: Row[], today: string): void {
  const fields = ["id", "state", "last_used", "expires", "priority", "models", "regions", "geographies", "providers", "rate", "burst"] as const;
  const limits = limitNames.map(([name]) => name);
  downloadCSV(`rhumb-keys-${today}.csv`, [...fields, ...limits, "team", "user_from", ...limits.map((name) => `user_${name}` as const)], rows.map((row) => ({
    ...row, ...row.limits, ...Object.fromEntries(limits.map((name) => [`user_${name}`, row.user_limits?.[name]])),
    models: row.models?.join(" "), regions: row.regions?.join(" "), geographies: row.geographies?.join(" "), providers: row.providers?.join(" "),
  })));
}

export function KeysView({ overview, params }: ViewProps) {
  const order = orders.find(([value]) => value === params.order)?.[0] ?? "fullest";
  const [filter, setFilter] = useState("");
  const keys = useResource<KeylistList>("keys", { every: 30_000 });
  const limits = useResource<UsageLimits>("limits?limit=500", { every: 5000 });
  const today = dayBefore(overview.time, 0);
  const all = useMemo(() => join(keys.data?.keys ?? [], limits.data?.keys ?? [], today).sort(comparisons[order]), [keys.data, limits.data, today, order]);
  const rows = useMemo(() => all.filter((row) => matches(filter, row.id, row.state, row.team ?? "", ...(row.models ?? []))), [all, filter]);
  const unlisted = keys.data ? keys.data.total - keys.data.keys.length : 0;
  const warnings = keys.data?.warnings ?? limits.data?.warnings;
  const since = limits.data?.refused_since;
  const lastUse = ({ last_used: day }: Row) => {
    if (!day) return <span class="muted">No record</span>;
    return day === today ? "Today" : date(day);
  };
  return (
    <>
      <Heading title="Keys" lead="API keys, teams and their limits. Use is recorded by UTC day, for up to 62 days.">
        <Search label="Filter keys" value={filter} onChange={setFilter} />
        <Select label="Order" value={order} options={orders} onChange={(value) => navigate("keys", { order: value })} />
      </Heading>
      <Progress of={limits.error ? limits : keys} />
      <Warnings of={warnings} />
      {unlisted > 0 && <Warnings of={[`this list lacks ${plural(unlisted, "key")}; \`rhumb keys list\` shows all`]} />}
      <Teams teams={(limits.data?.teams ?? []).filter(({ team }) => matches(filter, team ?? ""))} now={overview.time} since={since} />
      <RefusedUsers users={(limits.data?.users ?? []).filter(({ key, user }) => matches(filter, key, user))} since={since} />
      {keys.data && (
        <Card title={plural(rows.length, "key")} aside={rows.length > 0 && <button onClick={() => exportKeys(rows, today)}>Export CSV</button>}>
          {rows.length === 0 ? (
            <Empty>{filter || warnings ? "No key was found." : <span>There are no keys. Create one with <code>rhumb keys create NAME</code>.</span>}</Empty>
          ) : (
            <Table label="Keys" rows={rows} id={({ id }) => id} limit={25} columns={[
              ["Key", (row) => (
                <>
                  <KeyLink id={row.id} /> {row.state && row.state !== "active" && <Badge label={capitalize(row.state)} tone="warning" />}
                  <div class="muted">{settingsOf(row)}</div>
                </>
              )],
              ["Last used", lastUse, "day"],
              ...limitColumns(all, since),
            ]} />
          )}
        </Card>
      )}
    </>
  );
}
