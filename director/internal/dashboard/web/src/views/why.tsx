// Explains where one client is sent, and what the alternatives are.
import { useEffect, useState } from "preact/hooks";
import { useResource, withQuery } from "../api";
import { conditionOf, isGuessed, modelsOf } from "../fleet";
import { capitalize, cellName, duration, list, missing, percent, sentence, time } from "../format";
import { type ViewProps, href, navigate } from "../route";
import type { Candidate, Explanation, Overview } from "../schema";
import { Badge, Card, Heading, Meter, Notice, Progress, RegionLink, Select, Table, UnknownSize, optionsOf } from "../widgets";

const examples = [["London", "81.2.69.1"], ["Tokyo", "133.242.0.1"], ["California", "8.8.8.8"]] as const;

const rttSources: Record<string, string> = { clients: "measured", map: "estimated" };

function Decision({ explanation, overview, model }: { explanation: Explanation; overview: Overview; model: string }) {
  const { candidates, turn, cell } = explanation;
  const [chosen] = candidates;
  if (!chosen) return null;
  const addresses = overview.regions.find(({ id }) => id === chosen.region)?.addresses ?? [];
  const served = addresses.filter(({ state }) => state !== "down" && state !== "not-granted").map(({ address }) => address);
  const lacking = overview.regions.filter((region) => model && modelsOf(region, model).length === 0).map(({ id }) => id);
  const state = ({ region, state }: Candidate) => {
    const current = overview.regions.find(({ id }) => id === region);
    return current ? <Badge {...conditionOf({ ...current, state }, model)} /> : state;
  };
  const loadOf = ({ region, load, capacity }: Candidate) => {
    if (capacity === 0) return missing;
    const isGuess = overview.regions.some((current) => current.id === region && modelsOf(current, model).some(isGuessed));
    return isGuess ? <UnknownSize load={load} state="in progress" /> : <Meter load={load} capacity={capacity} />;
  };
  return (
    <>
      <Card title="Decision" aside={<span class="muted">Planned at {time(explanation.planned)}</span>}>
        <div class="body stack">
          <div>
            <p class="verdict">{explanation.client} is sent to <RegionLink id={chosen.region} /></p>
            <p class="muted">{sentence(chosen.reason)}{lacking.length > 0 && ` The model is not in ${list(lacking)}.`}</p>
          </div>
          {turn && <Notice tone="neutral">This resolver's answers rotate. It gets {turn.regions.join(" and ")} until {time(turn.until)}.</Notice>}
          {explanation.warnings?.map((warning) => <Notice tone="warning">{sentence(warning)}</Notice>)}
          <dl class="facts">
            <div><dt>Client's location</dt><dd>{cellName(cell)}{explanation.found && <div class="muted">Source: {explanation.found}</div>}</dd></div>
            <div><dt>Region's addresses</dt><dd><code>{[...new Set(served)].join(", ") || missing}</code></dd></div>
            <div><dt>Decision ID</dt><dd><code>{explanation.decision}</code></dd></div>
          </dl>
        </div>
      </Card>
      <Card title="Regions in failover order">
        <Table label="Alternatives" rows={candidates} id={({ region }) => region} limit={8} columns={[
          ["Region", ({ region }) => <RegionLink id={region} />],
          ["State", state],
          ["RTT", ({ rtt_ms, rtt_by }) => (rttSources[rtt_by] ? <>{duration(rtt_ms)} <span class="muted wide">{rttSources[rtt_by]}</span></> : missing), "number"],
          ["Queue wait", ({ wait_ms }) => duration(wait_ms), "number wide"],
          ["TTFT", ({ ttft_ms }) => (ttft_ms ? duration(ttft_ms) : missing), "number wide"],
          ["Slower by", ({ slowdown_ms }) => (slowdown_ms ? duration(slowdown_ms) : missing), "number wide"],
          ["Load", loadOf, "load detours wide"],
          ["Share of these clients", ({ region }) => percent((explanation.shares_of_256[region] ?? 0) / 256), "number wide"],
          ["Reason", ({ reason }) => capitalize(reason), "detours wide below"],
        ]} />
      </Card>
    </>
  );
}

export function WhyView({ overview, params, eventVersion }: ViewProps) {
  const { client = "", model = "", resolver = "" } = params;
  const aliases = new Map(Object.entries(overview.aliases ?? {}));
  const [address, setAddress] = useState(client);
  useEffect(() => setAddress(client), [client]);
  const [submissions, setSubmissions] = useState(0);
  // The director journals every explanation, so this is refreshed on events and on request, but not on a timer.
  const explanation = useResource<Explanation>(client ? withQuery("explain", { client, model, resolver }) : null, { on: `${eventVersion} ${submissions}` });
  const update = (changed: Record<string, string>) => navigate("why", { client: address.trim(), model, resolver, ...changed });
  return (
    <>
      <Heading title="Why does a client go there?" lead="See the region that DNS and redirects give a client right now, and the alternatives." />
      <form class="card body stack" onSubmit={(event) => {
        event.preventDefault();
        if (address.trim() === client) setSubmissions(submissions + 1);
        update({});
      }}>
        <div class="fields">
          <label class="grow">Client address
            <input required value={address} placeholder="203.0.113.7 or 2001:db8::1" spellcheck={false} autocapitalize="off"
              onInput={(event) => setAddress(event.currentTarget.value)} />
          </label>
          <label>Model
            <Select label="Model" value={model} onChange={(name) => update({ model: name })}
              options={[["", `Any (${overview.zone})`], ...optionsOf([...overview.models.map((traffic) => traffic.model), ...aliases.keys()].sort())]} />
          </label>
          <button class="primary">Explain</button>
        </div>
        <div class="spread">
          <label class="check">
            <input type="checkbox" checked={resolver !== ""} onChange={(event) => update({ resolver: event.currentTarget.checked ? "true" : "" })} />
            The address is a resolver that sends no client subnet
          </label>
          <span class="muted examples">Try {examples.map(([place, example]) => <a href={href("why", { client: example, model })}>{place}</a>)}</span>
        </div>
      </form>
      {client && <Progress of={explanation} />}
      {explanation.data && <Decision explanation={explanation.data} overview={overview} model={aliases.get(model) ?? model} />}
    </>
  );
}
