// One region: its models, pods, addresses, history and events.
import { useResource, withQuery } from "../api";
import { Chart, type ChartSpec, lastHour } from "../chart";
import { type Tone, conditionOf, isGuessed, isStale, modelsOf } from "../fleet";
import { capitalize, count, decimal, duration, marked, missing, percent, sentence } from "../format";
import { ActiveOverrides, DemoControls } from "../overrides";
import { type ViewProps, href, navigate } from "../route";
import type { Event, History, Model, PodCounts, Point, Region, UsageActivity } from "../schema";
import { Badge, Card, type Column, Empty, Heading, Progress, Select, Table, Text, optionsOf } from "../widgets";
import { BusyModels } from "./busy";
import { EventList } from "./events";
import { Attention } from "./findings";
import { type Pool, modelColumn, poolColumns } from "./overview";
import { Pods } from "./pods";
import { Causes } from "./requests";

const running = { label: "Running", color: "--accent", value: (point: Point) => point.in_flight } as const;
const slots = { label: "Slots", color: "--muted", value: (point: Point) => point.slots, isLimit: true } as const;
const loadChart: ChartSpec<Point> = { title: "Load", format: decimal, minTop: 4, lines: [running, slots] };
const loadOfUnknownSize: ChartSpec<Point> = { ...loadChart, lines: [running] };

const otherCharts: ChartSpec<Point>[] = [
  { title: "Queue", format: decimal, minTop: 4, lines: [{ label: "Waiting", color: "--accent", value: (point) => point.queued }] },
  { title: "KV cache use", format: percent, minTop: 1, absence: "No pod has reported this.", lines: [{ label: "Mean of pods", color: "--accent", value: (point) => point.kv_cache }] },
  { title: "Time to first token", format: duration, minTop: 50, lines: [
    { label: "With queue", color: "--accent", value: (point) => point.client_ttft_ms },
    { label: "Without", color: "--muted", value: (point) => point.ttft_ms },
  ] },
  { title: "Requests per second", format: decimal, minTop: 1, lines: [{ label: "Arriving", color: "--accent", value: (point) => point.requests_per_second }] },
  { title: "Errors per second", format: decimal, minTop: 1, lines: [{ label: "Failed or rejected", color: "--critical", value: (point) => point.errors_per_second }] },
];

export function LastHour({ region, model, now, onModel }: { region: Region; model: string; now: string; onModel: (name: string) => void }) {
  const history = useResource<History>(withQuery("history", { region: region.id, model }), { every: 5000 });
  const { data } = history;
  const charts = [modelsOf(region, model).some(isGuessed) ? loadOfUnknownSize : loadChart, ...otherCharts];
  return (
    <Card title="Last hour" aside={
      <Select label="Model" value={model} options={optionsOf(region.models.map(({ name }) => name))} onChange={onModel} />
    }>
      <Progress of={history} />
      {data?.points.length === 0 && <Empty><Text of={`There are no samples of ${marked(model)} from the last hour.`} /></Empty>}
      {data && data.points.length > 0 && <div class="charts">{charts.map((spec) => <Chart spec={spec} series={lastHour(data, now)} />)}</div>}
    </Card>
  );
}

const podStates: (keyof PodCounts)[] = ["ready", "warming", "ejected", "draining", "gone"];

function PodStates({ region }: { region: Region }) {
  const stateColumn = (state: keyof PodCounts): Column<Model> =>
    [capitalize(state), ({ pods }) => <span class={pods[state] === 0 ? "muted" : ""}>{count(pods[state])}</span>, "number"];
  return (
    <Card title="Pods by state" aside={isStale(region) && <Badge label={`Stale: ${duration(region.status_age_ms)} old`} tone="warning" />}>
      <Table label="Pods by state" rows={region.models} id={(model) => model.name} limit={8} columns={[
        ["Model", (model) => model.name],
        ...podStates.map(stateColumn),
        ["KV cache", (model) => (model.kv_cache === undefined ? missing : percent(model.kv_cache)), "number wide"],
      ]} />
    </Card>
  );
}

const addressTones: Record<string, Tone> = { up: "good", unverified: "neutral", down: "critical" };

function Addresses({ region }: { region: Region }) {
  return (
    <Card title="Addresses">
      {region.addresses ? (
        <Table label="Addresses" rows={region.addresses} id={(row) => `${row.endpoint} ${row.address}`} columns={[
          ["Address", (row) => <><code>{row.address}</code><div class="muted">{row.endpoint}</div>{row.reason && <div class="muted">{sentence(row.reason)}</div>}</>],
          ["State", (row) => <Badge label={capitalize(row.state)} tone={addressTones[row.state] ?? "warning"} />],
        ]} />
      ) : <Empty>No address is known for {region.endpoints.join(", ")}.</Empty>}
    </Card>
  );
}

export function RegionView({ overview, params, eventVersion }: ViewProps) {
  const region = overview.regions.find(({ id }) => id === params.id);
  const events = useResource<Event[]>(region ? withQuery("events", { region: region.id }) : null, { on: eventVersion });
  const activity = useResource<UsageActivity>(region ? withQuery("activity", { region: region.id }) : null, { every: 5000 });
  if (!region) return <Heading title="Unknown region" lead={<>This director knows no region “{params.id}”. <a href={href("regions")}>See all regions.</a></>} />;

  const pools = region.models.map((model): Pool => ({ region, model, traffic: overview.models.find((traffic) => traffic.model === model.name) }));
  const model = region.models.find(({ name }) => name === params.model) ?? region.models[0];
  const idle = region.empty_in_ms ? ` Expected to be idle in ${duration(region.empty_in_ms)}.` : "";
  return (
    <>
      <Heading title={<>{region.id} <Badge {...conditionOf(region)} /></>} lead={sentence(region.reason) + idle}>
        <a class="button" href={href("requests", { region: region.id })}>Latency and requests</a>
        <a class="button" href={href("whatif", { region: region.id })}>Plan a drain…</a>
      </Heading>
      <Attention overview={overview} region={region.id} />
      <BusyModels overview={overview} region={region.id} />
      <ActiveOverrides overrides={overview.overrides.filter((override) => override.region === region.id)} />
      <Card title="Models">
        <Table label="Models" rows={pools} id={(pool) => pool.model.name} limit={8}
          columns={[modelColumn(overview), ...poolColumns(pools)]} />
      </Card>
      <Pods region={region.id} />
      {activity.data && activity.data.causes.length > 0 && <Causes activity={activity.data} byRegion={false} />}
      {model && <LastHour region={region} model={model.name} now={overview.time}
        onModel={(name) => navigate("region", { id: region.id, model: name })} />}
      <div class="pair">
        <PodStates region={region} />
        <Addresses region={region} />
      </div>
      {overview.demo && <DemoControls regions={[region]} />}
      <Card title="Recent events">
        <Progress of={events} />
        {events.data && <EventList events={events.data} limit={6} />}
      </Card>
    </>
  );
}
