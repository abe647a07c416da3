// Recent requests: latency percentiles, errors by cause, and lists that lead to single requests.
import { useState } from "preact/hooks";
import { useResource, withQuery } from "../api";
import { count, duration, marked, missing, percent, time } from "../format";
import { type ViewProps, navigate } from "../route";
import type { UsageActivity, UsageLatency, UsageModelActivity, UsageRequest, UsageRequests } from "../schema";
import { Card, type Column, Empty, Heading, KeyLink, type Option, Progress, RegionLink, Select, Table, UserLink, Warnings, optionsOf } from "../widgets";
import { Outcome, RequestLink, RequestView, destination } from "./request";

const periods: Option[] = [["5", "Last 5 minutes"], ["15", "Last 15 minutes"], ["60", "Last hour"]];
const lists: Option[] = [["slowest", "Slowest"], ["errors", "Latest errors"], ["latest", "Latest"]];
const refresh = { every: 5000 };

/** Models are unknown for requests that were refused first, and are not listed if the client made them up. */
const modelName = (model: string) => (model && model !== "_other" ? <strong>{model}</strong> : <span class="muted">{model ? "Other" : "Not known"}</span>);

/** Returns a column for the region, unless there is only one. */
const regionColumn = <T extends { region: string }>(isShown: boolean, classes?: string): Column<T>[] =>
  isShown ? [["Region", (row) => <RegionLink id={row.region} />, classes]] : [];

function Latency({ activity, byRegion }: { activity: UsageActivity; byRegion: boolean }) {
  const column = (heading: string, of: "ttft" | "took", at: keyof UsageLatency & `p${string}`, classes: string): Column<UsageModelActivity> =>
    [heading, (row) => (row[of].count > 0 ? duration(row[of][at]) : missing), classes];
  const share = (row: UsageModelActivity, n: number) => (n > 0 ? percent(n / row.requests) : <span class="muted">0</span>);
  return (
    <Card title="Latency" aside={<span class="muted">Since {time(activity.since)}. TTFT covers streams, and includes the queue.</span>}>
      {activity.models.length === 0 ? <Empty>No request has ended.</Empty> : (
        <Table label="Latency" rows={activity.models} id={(row) => `${row.model} ${row.region}`} limit={8} columns={[
          ["Model", (row) => modelName(row.model)],
          ...regionColumn<UsageModelActivity>(byRegion),
          ["Requests", (row) => count(row.requests), "number wide"],
          ["Errors", (row) => share(row, row.errors), "number"],
          ["Spilled", (row) => share(row, row.spilled), "number wide"],
          column("TTFT p50", "ttft", "p50_ms", "number wide"),
          column("TTFT p90", "ttft", "p90_ms", "number wide"),
          column("TTFT p99", "ttft", "p99_ms", "number"),
          column("Took p50", "took", "p50_ms", "number wide"),
          column("Took p99", "took", "p99_ms", "number wide"),
        ]} />
      )}
    </Card>
  );
}

export function Causes({ activity, byRegion }: { activity: UsageActivity; byRegion: boolean }) {
  return (
    <Card title="Errors by cause" aside={<span class="muted">Since {time(activity.since)}</span>}>
      {activity.causes.length === 0 ? <Empty>No errors among the requests that have ended{activity.warnings && " at the agents that responded"}.</Empty> : (
        <Table label="Errors by cause" rows={activity.causes} id={(row) => JSON.stringify([row.region, row.model, row.outcome, row.reason, row.status])} limit={6} columns={[
          ["Cause", (row) => <><Outcome {...row} />{row.key && <div class="narrow-block">Latest key: <KeyLink id={row.key} /></div>}</>],
          ["Latest key", (row) => (row.key ? <KeyLink id={row.key} /> : missing), "wide"],
          ["Model", (row) => modelName(row.model), "wide"],
          ...regionColumn<UsageActivity["causes"][number]>(byRegion, "wide"),
          ["Count", (row) => count(row.count), "number"],
          ["Last", (row) => time(row.last), "number wide"],
          ["Example", (row) => row.example && <RequestLink id={row.example} />, "number"],
        ]} />
      )}
    </Card>
  );
}

interface SearchProps {
  label: string;
  action: string;
  placeholder?: string;
  value?: string;
  required?: boolean;
  onSubmit: (text: string) => void;
}

/** Keeps what is typed while the overview refreshes, and applies it on Enter. */
function Search({ label, action, placeholder = label, value = "", required = false, onSubmit }: SearchProps) {
  const [draft, setDraft] = useState(value);
  return (
    <form class="lookup" onSubmit={(event) => {
      event.preventDefault();
      onSubmit(draft.trim());
    }}>
      <input type="search" required={required} aria-label={label} placeholder={placeholder} value={draft} onInput={(event) => setDraft(event.currentTarget.value)} />
      <button>{action}</button>
    </form>
  );
}

function Lookup() {
  return <Search label="Request ID" action="Find" placeholder="Request ID or trace ID" required onSubmit={(id) => navigate("requests", { id })} />;
}

function Recent({ overview, params }: ViewProps) {
  const minutes = periods.find(([value]) => value === params.minutes)?.[0] ?? "15";
  const show = lists.find(([value]) => value === params.show)?.[0] ?? "slowest";
  const { region = "", model = "", key = "", user = "" } = params;
  const change = (name: string) => (value: string) => navigate("requests", { minutes, show, region, model, key, user, [name]: value });
  const activity = useResource<UsageActivity>(withQuery("activity", { minutes, region, model }), refresh);
  // Like the counts, the list covers the current minute and the period before it.
  const since = new Date((Math.floor(Date.parse(overview.time) / 60_000) - Number(minutes)) * 60_000).toISOString();
  const list = useResource<UsageRequests>(withQuery("requests", { since, show, region, model, key, user }), { ...refresh, id: JSON.stringify(params) });
  const isFleet = !overview.standalone;
  const hasUsers = list.data?.requests.some((row) => row.user) === true;
  const userColumn: Column<UsageRequest>[] = hasUsers ? [["User", (row) => (row.user ? <UserLink of={row.key ?? ""} name={row.user} /> : missing), "wide"]] : [];
  const sender = [key && marked(key), user && `user ${marked(user)}`].filter(Boolean).join(", ");
  return (
    <>
      <Heading title="Requests" lead={isFleet && "By the region that accepted the client."}>
        {isFleet && <Select label="Region" value={region} options={[["", "All regions"], ...optionsOf(overview.regions.map(({ id }) => id))]} onChange={change("region")} />}
        <Select label="Model" value={model} options={[["", "All models"], ...optionsOf(overview.models.map((traffic) => traffic.model))]} onChange={change("model")} />
        <Search key={key} label="Key ID" action="Filter" value={key} onSubmit={change("key")} />
        {(hasUsers || user) && <Search key={`user ${user}`} label="User" action="Filter by user" value={user} onSubmit={change("user")} />}
        <Select label="Period" value={minutes} options={periods} onChange={change("minutes")} />
        <Lookup />
      </Heading>
      <Progress of={activity} />
      <Warnings of={activity.data?.warnings} />
      {activity.data && !sender && <><Latency activity={activity.data} byRegion={isFleet} /><Causes activity={activity.data} byRegion={isFleet} /></>}
      <Card title={sender ? `Requests of ${sender}` : "Recent requests"} aside={<Select label="List" value={show} options={lists} onChange={change("show")} />}>
        <Progress of={list} />
        {list.data && (list.data.requests.length === 0 ? <Empty>No recent request matches.</Empty> : (
          <Table label="Recent requests" rows={list.data.requests} id={(row) => `${row.request_id} ${row.agent} ${row.time}`} limit={10} columns={[
            ["ID", (row) => <><RequestLink id={row.request_id} />{row.key && <div class="narrow-block muted key-id">{row.key}</div>}</>],
            ["Ended", (row) => time(row.time), "wide"],
            ["Key", (row) => row.key || missing, "wide"],
            ...userColumn,
            ["Model", (row) => row.model || missing, "wide"],
            ...regionColumn<UsageRequest>(isFleet, "wide"),
            ["Sent to", (row) => destination({ ...row, region: row.spilled_to }) ?? missing, "wide"],
            ["Queue", (row) => duration(row.queue_ms), "number wide"],
            ["TTFT", (row) => (row.ttft_ms ? duration(row.ttft_ms) : missing), "number"],
            ["Took", (row) => duration(row.took_ms), "number wide"],
            ["Outcome", (row) => <Outcome {...row} />, "detours"],
          ]} />
        ))}
      </Card>
    </>
  );
}

export const RequestsView = (props: ViewProps) =>
  props.params.id ? <RequestView key={props.params.id} id={props.params.id} lookup={<Lookup />} /> : <Recent {...props} />;
