// Shows the plan without one region, and whether each model survives the loss of any region.
import { useResource, withQuery } from "../api";
import { isAlias } from "../condense";
import { conditionOf, dependence, isGuessed, modelsOf, sum } from "../fleet";
import { count, decimal, list, marked, markedList, missing, percent, plural, time } from "../format";
import { type Marker, WorldMap } from "../map";
import { ActiveOverrides, AdvisedCommand, OverrideForm } from "../overrides";
import { type ViewProps, href, navigate } from "../route";
import type { Loss, ModelWhatIf, Overview, Shift, WhatIf } from "../schema";
import { Badge, Card, Empty, Heading, Meter, Notice, Progress, RegionLink, Select, Table, Text, UnknownSize, optionsOf } from "../widgets";

function remedy(loss: Loss): string {
  if (!loss.add_pods) return "";
  return `Add ${plural(loss.add_pods, "pod")} in ${loss.add_in ? marked(loss.add_in) : "another region"}`;
}

/** Returns the regions in which a model's slots are a guess. */
const guessedRegions = ({ regions }: Overview, model: string): string[] =>
  regions.filter((region) => modelsOf(region, model).some(isGuessed)).map(({ id }) => id);

const isGuessedAfter = (overview: Overview, model: string, loss: Loss): boolean => guessedRegions(overview, model).some((id) => id !== loss.region);

const PlannedLoad = (props: { load: number; capacity: number; isGuess: boolean }) =>
  props.isGuess ? <UnknownSize load={props.load} state="planned" /> : <Meter load={props.load} capacity={props.capacity} />;

function ResilienceTable({ overview }: { overview: Overview }) {
  const { resilience } = overview;
  return (
    <Card title="Does each model survive the loss of any one region at its recorded peak?" aside={resilience && <span class="muted">Checked at {time(resilience.planned)}</span>}>
      {!resilience ? <Empty>Planning without each region in turn…</Empty> : (
        <Table label="Resilience" rows={resilience.models} id={({ model }) => model} limit={10} columns={[
          ["Model", ({ model }) => <strong>{model}</strong>],
          ["Result", (result) => {
            if (result.survives) return <Badge label="Survives" tone="good" />;
            return result.worst ? <Badge {...dependence(result)} /> : <Badge label="Unavailable now" tone="critical" />;
          }],
          ["Worst loss", ({ model, worst }) => (worst ? <a class="name" href={href("whatif", { region: worst.region, model })}>{worst.region}</a> : missing), "wide"],
          ["Present load after that loss", ({ model, worst }) => (worst && !worst.unavailable
            ? <PlannedLoad load={worst.load} capacity={worst.capacity} isGuess={isGuessedAfter(overview, model, worst)} />
            : "No region left"), "load wide"],
          ["Missing replicas", ({ worst }) => worst && <Text of={remedy(worst)} />, "wide below"],
        ]} />
      )}
    </Card>
  );
}

function markersOf(overview: Overview, without: string, result: ModelWhatIf): Marker[] {
  const shifts = new Map(result.regions.map((shift) => [shift.region, shift]));
  return overview.regions.flatMap((region): Marker[] => {
    const shift = shifts.get(region.id);
    if (!shift) return [];
    if (region.id === without) return [{ ...region, label: "Out", tone: "critical" }];
    if (shift.capacity === 0) return [{ ...region, ...conditionOf(region, result.model) }];
    if (modelsOf(region, result.model).some(isGuessed)) return [{ ...region, label: "Size unknown", tone: "neutral" }];
    const utilization = shift.after / shift.capacity;
    return [shift.overloaded ? { ...region, utilization, label: percent(utilization), tone: "warning" } : { ...region, utilization, label: "Ready", tone: "good" }];
  }).sort((a, b) => Number(b.id === without) - Number(a.id === without) || Number(a.tone === "good") - Number(b.tone === "good"));
}

const change = (shift: Shift): number => shift.after - shift.before;
const isChanged = (shift: Shift): boolean => Math.abs(change(shift)) >= 0.05;

function Verdict({ overview, result }: { overview: Overview; result: ModelWhatIf }) {
  const { loss } = result;
  const model = marked(result.model);
  const guessed = guessedRegions(overview, result.model);
  const moves = result.moves.filter((move) => move.from === loss.region);
  // A region that only takes overflow is no client's nearest, so it has no moves. Name the regions that gain load instead.
  const gains = result.regions.filter((shift) => isChanged(shift) && change(shift) > 0).map((shift) => ({ to: shift.region, share: change(shift) }));
  const targets = moves.length > 0 ? moves : gains.sort((a, b) => b.share - a.share);
  const indirect = gains.filter((gain) => !targets.some(({ to }) => to === gain.to)).map(({ to }) => to);
  const moved = sum(targets, (move) => move.share);
  const destinations = targets.map((move) => (targets.length > 1 ? `${marked(move.to)} (${percent(move.share / moved)})` : marked(move.to)));
  const overloaded = result.regions.filter((shift) => shift.overloaded && !guessed.includes(shift.region)).map((shift) => shift.region);
  if (loss.unavailable) {
    const stranded = loss.capacity > 0 ? `a host that restricts ${model} to ${marked(loss.region)}` : model;
    return <Notice tone="critical"><strong><Text of={`No region would be left for ${stranded}.`} /></strong> <Text of={remedy(loss)} />.</Notice>;
  }
  const event = `the loss of ${marked(loss.region)}.`;
  const proven = loss.survives ? { tone: "good", title: `${model} survives ${event}` } as const : { tone: "critical", title: `${model} does not survive ${event}` } as const;
  const { tone, title } = loss.unproven ? { tone: "neutral", title: `It is unproven that ${model} survives ${event}` } as const : proven;
  const details = [
    loss.basis,
    !loss.survives && loss.reason && `Reason: ${loss.reason}.`,
    destinations.length > 0 && `The clients of ${marked(loss.region)} would go to ${list(destinations)}.`,
    indirect.length > 0 && `Other clients would move to ${markedList(indirect)}.`,
    !isGuessedAfter(overview, result.model, loss) && `At the present load, the fleet would use ${count(loss.load)} of ${count(loss.capacity)} slots.`,
    overloaded.length > 0 && `${markedList(overloaded)} would be overloaded now.`,
    remedy(loss) && `${remedy(loss)}.`,
    loss.unproven,
  ];
  return (
    <Notice tone={tone}>
      <strong><Text of={title} /></strong> <Text of={details.filter(Boolean).join(" ")} />
      {loss.commands?.map((line) => <AdvisedCommand line={line} />)}
    </Notice>
  );
}

function Outcome({ overview, whatIf, model }: { overview: Overview; whatIf: WhatIf; model?: string }) {
  const models = whatIf.models.filter((x) => !isAlias(overview, x.model));
  const result = models.find((x) => x.model === model) ?? models[0]; // the worst comes first
  if (!result) return <Notice tone="neutral"><Text of={`${marked(whatIf.region)} has no models, so its loss would change nothing.`} /></Notice>;
  const guessed = guessedRegions(overview, result.model);
  const isOut = (shift: Shift) => shift.region === whatIf.region;
  const rows = result.regions.toSorted((a, b) => Number(isOut(b)) - Number(isOut(a)) || Number(isChanged(b)) - Number(isChanged(a)) || change(b) - change(a));
  return (
    <Card title={`Without ${marked(whatIf.region)}`} aside={
      <Select label="Model" value={result.model} onChange={(name) => navigate("whatif", { region: whatIf.region, model: name })}
        options={models.map((x) => [x.model, x.loss.survives ? x.model : `${x.model} (${x.loss.unproven ? "unproven" : "at risk"})`])} />
    }>
      <div class="body"><Verdict overview={overview} result={result} /></div>
      <div class="outcome">
        <WorldMap markers={markersOf(overview, whatIf.region, result)} flows={result.flows} />
        <div>
          <Table label="Planned load" rows={rows} id={(shift) => shift.region} limit={rows.length <= 7 ? 7 : Math.min(7, Math.max(3, rows.filter(isChanged).length))} columns={[
            ["Region", (shift) => <RegionLink id={shift.region} />],
            ["Planned now", (shift) => decimal(shift.before), "number wide"],
            ["Change", (shift) => (!isChanged(shift) ? <span class="muted">0</span> : `${change(shift) > 0 ? "+" : "−"}${decimal(Math.abs(change(shift)))}`), "number"],
            ["Load after", (shift) => (shift.capacity > 0
              ? <PlannedLoad load={shift.after} capacity={shift.capacity} isGuess={guessed.includes(shift.region)} />
              : <span class="muted">Out of service</span>), "detours"],
          ]} />
        </div>
      </div>
    </Card>
  );
}

export function WhatIfView({ overview, params }: ViewProps) {
  const region = overview.regions.find(({ id }) => id === params.region)?.id ?? "";
  const whatIf = useResource<WhatIf>(region ? withQuery("whatif", { region }) : null, { every: 3000 });
  return (
    <>
      <Heading title="What if a region is lost?" lead="Choose a region to see where the planner would send its clients at the current load. A drain has the same effect.">
        <Select label="Region" value={region} onChange={(id) => navigate("whatif", { region: id, model: params.model ?? "" })}
          options={[["", "Choose a region…"], ...optionsOf(overview.regions.map(({ id }) => id))]} />
      </Heading>
      {region && <Progress of={whatIf} />}
      {whatIf.data && (
        <>
          <Outcome overview={overview} whatIf={whatIf.data} model={params.model} />
          <ActiveOverrides overrides={overview.overrides.filter((override) => override.region === region)} />
          <OverrideForm region={region} drainStrains={whatIf.data.strains} />
        </>
      )}
      <ResilienceTable overview={overview} />
    </>
  );
}
