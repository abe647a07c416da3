// The first view: what needs attention, the map, the last hour, and a table per model.
import { useState } from "preact/hooks";
import { conditionOf, dependence, fillOf, isGuessed, isServing, isStale, modelsOf, problemsOf, reroutesOf, sum, utilization, worstFirst } from "../fleet";
import { count, decimal, duration, markedList, missing, percent, plural, time } from "../format";
import { type Spillover, WorldMap, mergeFlows } from "../map";
import { DemoControls } from "../overrides";
import { type ViewProps, href, navigate } from "../route";
import type { Model, Overview, Region, RetiredModel, Traffic } from "../schema";
import { Aliases, Badge, Card, type Column, Heading, Icon, ModelLoad, NoStatus, RegionLink, Select, Table, Text, optionsOf, toneOf } from "../widgets";
import { BusyModels } from "./busy";
import { Attention } from "./findings";
import { Versions } from "./members";
import { Providers } from "./providers";
import { FleetHour } from "./trends";

/** Shows how full the fullest pods are. If the size of busy pods is unknown, it shows the running requests instead. */
function Busiest({ overview }: { overview: Overview }) {
  const pools = overview.regions.filter((region) => !isStale(region)).flatMap((region) => region.models).filter((model) => !model.follows);
  const fills = pools.map(fillOf);
  const isKnown = !fills.includes(undefined) || fills.some((fill = 0) => fill >= 1);
  return isKnown ? (
    <div><dt>Busiest {overview.standalone ? "model" : "region"}</dt><dd>{percent(Math.max(0, ...fills.map((fill = 0) => fill)))} <span class="muted">full</span></dd></div>
  ) : (
    <div><dt>Running</dt><dd>{count(sum(pools, (model) => model.in_flight))}</dd></div>
  );
}

export function Headline({ overview }: { overview: Overview }) {
  const { regions, models, attention } = overview;
  const problems = problemsOf(attention);
  const lost = regions.filter((region) => region.state === "lost").map((region) => region.id);
  const ready = regions.filter((region) => isServing(region)).length;
  let title = ready === regions.length ? "All regions are serving" : `${ready} of ${plural(regions.length, "region")} serving`;
  if (overview.standalone) title = regions[0]?.state === "ready" ? `Serving ${plural(models.length, "model")}` : "Draining";
  if (problems[0]) title = problems[0].kind === "region-lost" && lost.length > 1 ? `${markedList(lost)} are lost` : problems[0].title;
  // Some warnings are whole paragraphs, which belong in the list and not in the headline.
  if (title.length > 70) title = `${plural(problems.length, "problem")} to look at`;

  const rate = sum(models, (model) => model.requests_per_second);
  const errors = sum(models, (model) => model.errors_per_second ?? 0);
  return (
    <Heading title={<><Icon tone={problems[0] ? toneOf(problems[0].severity) : "good"} /><span aria-live="polite"><Text of={title} /></span></>}>
      <dl class="stats">
        {!overview.standalone && <div><dt>Regions serving</dt><dd>{ready} <span class="muted">of {regions.length}</span></dd></div>}
        <div><dt>Requests/s</dt><dd>{decimal(rate)}</dd></div>
        <div><dt>Errors</dt><dd>{rate > 0 ? percent(Math.min(1, errors / rate)) : missing}</dd></div>
        <Busiest overview={overview} />
      </dl>
    </Heading>
  );
}

function spilloverOf(regions: Region[], model: string): Spillover[] {
  return regions.flatMap((region) => {
    const targets = new Map<string, number>();
    for (const spill of modelsOf(region, model).flatMap((status) => status.spillover ?? [])) {
      targets.set(spill.region, (targets.get(spill.region) ?? 0) + spill.in_flight);
    }
    return [...targets].map(([to, requests]) => ({ from: region.id, to, requests }));
  });
}

/** A model's status in one region, with the fleet-wide traffic of that model. */
export interface Pool {
  region: Region;
  model: Model;
  traffic?: Traffic;
  /** The region lacks the model, and only forwards its requests. */
  isForwarded?: boolean;
}

/** Says where a region's clients and requests go instead, and whose clients it takes, for the given models. */
export function Rerouting({ region, models }: { region: Region; models: Traffic[] }) {
  const { to, from } = reroutesOf(region, models);
  const statuses = models.flatMap((traffic) => modelsOf(region, traffic.model));
  const spills = isStale(region) ? [] : statuses.flatMap((model) => model.spillover ?? []);
  return (
    <>
      {to.length > 0 && <div>{isServing(region, statuses) ? "Overflows to" : "Clients go to"} <Text of={markedList(to, 2)} /></div>}
      {from.length > 0 && <div>Takes clients from <Text of={markedList(from, 2)} /></div>}
      {spills.length > 0 && <div>Spills {plural(sum(spills, (spill) => spill.in_flight), "request")} to <Text of={markedList([...new Set(spills.map((spill) => spill.region))], 2)} /></div>}
    </>
  );
}

/** Returns a cell that shows a dash instead of a figure from a stale status. */
const ifFresh = (cell: (model: Model) => string) => ({ region, model }: Pool) => (isStale(region) ? missing : cell(model));

function podsInRotation({ pods_taking: taking, pods }: Model): string {
  const down = pods.gone + pods.ejected;
  return down > 0 ? `${count(taking)} of ${count(taking + down)}` : count(taking);
}

export const modelColumn = (overview: Overview): Column<Pool> =>
  ["Model", ({ model }) => <><strong>{model.name}</strong><Aliases overview={overview} model={model.name} /></>, "first"];

const cacheHitsColumn: Column<Pool> =
  ["Cache hits", ifFresh((model) => (model.cache_hit_rate === undefined ? missing : percent(model.cache_hit_rate))), "number wide"];

function cacheFill({ caches }: Model): string {
  if (!caches) return missing;
  return caches.fill === undefined ? "Unknown" : percent(caches.fill);
}

const mayHoldBack = ({ model: { caches } }: Pool) => caches !== undefined && (caches.holds_back === true || caches.held_back > 0);

const contextsColumn: Column<Pool> = ["Contexts", ifFresh(cacheFill), "number wide"];
const heldBackColumn: Column<Pool> = ["Held back", ifFresh(({ caches }) => (caches ? count(caches.held_back) : missing)), "number wide"];

export const poolColumns = (pools: Pool[]): Column<Pool>[] => [
  ["State", ({ region, model, isForwarded }) => (isForwarded ? <Badge label="Forwards" tone="neutral" /> : <Badge {...conditionOf(region, model.name)} />), "state"],
  ["Load", ({ region, model, isForwarded }) => {
    if (isStale(region)) return <NoStatus region={region} />;
    return isForwarded ? <span class="muted">Lacks the model</span> : <ModelLoad model={model} />;
  }, "load"],
  ["Pods", ifFresh(podsInRotation), "number wide"],
  ["Queue", ifFresh((model) => count(model.queued)), "number wide"],
  ["TTFT", ifFresh((model) => (model.client_ttft_ms ? duration(model.client_ttft_ms) : missing)), "number wide"],
  ...(pools.some(({ model }) => model.cache_hit_rate !== undefined) ? [cacheHitsColumn] : []),
  ...(pools.some(({ model }) => model.caches) ? [contextsColumn] : []),
  ...(pools.some(mayHoldBack) ? [heldBackColumn] : []),
  ["Errors/s", ifFresh((model) => decimal(model.errors_per_second)), "number wide"],
  ["Share", ifFresh((model) => percent(model.traffic_share)), "number wide"],
  ["Rerouting", ({ region, traffic }) => <Rerouting region={region} models={traffic ? [traffic] : []} />, "detours wide below"],
];

/** Says whether a model is served, and whether it would survive the loss of a region. */
function Availability({ overview, traffic }: { overview: Overview; traffic: Traffic }) {
  if (traffic.unlisted && !traffic.missed) return <Badge label="Removed from every region" tone="neutral" />;
  if (traffic.unavailable) return <Badge label="Unavailable" tone="critical" />;
  const resilience = overview.resilience?.models.find((model) => model.model === traffic.model);
  return resilience?.worst ? (
    <a class="plain" href={href("whatif", { region: resilience.worst.region, model: traffic.model })}>
      {resilience.survives ? <Badge label="Survives losing any region" tone="good" /> : <Badge {...dependence(resilience)} />}
    </a>
  ) : null;
}

function ModelTable({ overview, traffic }: { overview: Overview; traffic: Traffic }) {
  const pools = worstFirst(overview, traffic.model).flatMap((region) =>
    modelsOf(region, traffic.model).map((model): Pool => ({ region, model, traffic })));
  for (const region of overview.regions) {
    const model = region.forwarded?.find(({ name }) => name === traffic.model);
    if (model && model.requests_per_second + model.queued > 0) pools.push({ region, model, traffic, isForwarded: true });
  }
  const load = pools.some(({ model }) => isGuessed(model)) ? `${count(traffic.load)} in progress` : `${count(traffic.load)} of ${count(traffic.capacity)} slots`;
  return (
    <Card title={traffic.model} lead={<Aliases overview={overview} model={traffic.model} />} aside={
      <>
        <span class="muted">{load} · {decimal(traffic.requests_per_second)} requests/s</span>
        <Availability overview={overview} traffic={traffic} />
      </>
    }>
      <Table label={`Regions with ${traffic.model}`} rows={pools} id={(pool) => pool.region.id} limit={6}
        columns={[["Region", (pool) => <RegionLink id={pool.region.id} />, "first"], ...poolColumns(pools)]} />
    </Card>
  );
}

function Retired({ models }: { models: RetiredModel[] }) {
  return (
    <Card title="Retired models">
      <Table label="Retired models" rows={models} id={({ model }) => model} limit={5} columns={[
        ["Model", ({ model }) => <strong>{model}</strong>, "first"],
        ["Retired", ({ since, owner }) => `${time(since, true)} by ${owner}`],
        ["Reason", ({ reason }) => reason, "wide"],
        ["Left to do", ({ regions, expires }) => (regions
          ? <Text of={`Remove it from ${markedList(regions)} by ${time(expires, true)}, or it returns.`} />
          : <span class="muted">Nothing</span>), "detours wide below"],
      ]} />
    </Card>
  );
}

const modelLimit = 8;

export function OverviewView({ overview, params }: ViewProps) {
  const [showsAll, setShowsAll] = useState(false);
  const names = overview.models.map((traffic) => traffic.model).sort();
  const model = names.find((name) => name === params.model) ?? "";
  const models = overview.models.filter((traffic) => !model || traffic.model === model);
  const busy = models.filter((traffic) => traffic.requests_per_second > 0);
  const located = busy.filter((traffic) => !traffic.estimated);
  // An estimate from population is worth drawing only to show where the clients of a missing region go.
  const isEstimate = located.length === 0 && overview.regions.some((region) => !isServing(region));
  const flows = mergeFlows(isEstimate ? busy : located);
  const unlocated = isEstimate ? "Clients estimated from population" : "Clients' locations are unknown";
  const markers = worstFirst(overview, model)
    .filter((region) => !model || modelsOf(region, model).length > 0)
    .map((region) => ({ ...region, ...conditionOf(region, model), utilization: utilization(region, model) }));
  return (
    <>
      <Headline overview={overview} />
      {overview.demo && <DemoControls regions={overview.regions} />}
      <Attention overview={overview} />
      <BusyModels overview={overview} />
      <div class="top">
        <Card title={located.length > 0 ? "Traffic" : "Regions"} aside={
          <>
            {located.length === 0 && <span class="muted">{busy.length > 0 ? unlocated : "No recent requests"}</span>}
            <Select label="Model" value={model} options={[["", "All models"], ...optionsOf(names)]} onChange={(name) => navigate("", { model: name })} />
          </>
        }>
          <WorldMap markers={markers} flows={flows} spillover={spilloverOf(overview.regions, model)} />
        </Card>
        <FleetHour model={model} now={overview.time} />
      </div>
      {(showsAll ? models : models.slice(0, modelLimit)).map((traffic) => <ModelTable key={traffic.model} overview={overview} traffic={traffic} />)}
      {!showsAll && models.length > modelLimit && <button onClick={() => setShowsAll(true)}>Show all {models.length} models</button>}
      <Providers overview={overview} />
      <Versions overview={overview} />
      {overview.retired && <Retired models={overview.retired} />}
    </>
  );
}
