// The list of all regions.
import { useState } from "preact/hooks";
import { clientRate, conditionOf, isStale, loadOf, sum, worstFirst } from "../fleet";
import { count, decimal, missing, percent } from "../format";
import type { ViewProps } from "../route";
import type { Model, Region } from "../schema";
import { Badge, Empty, Heading, ModelLoad, NoStatus, RegionLink, Search, Table, matches } from "../widgets";
import { Rerouting } from "./overview";

function BusiestModel({ region }: { region: Region }) {
  if (isStale(region)) return <NoStatus region={region} />;
  const fraction = (model: Model) => loadOf(model) / Math.max(model.slots, 1);
  const [busiest] = region.models.toSorted((a, b) => fraction(b) - fraction(a));
  return busiest ? <ModelLoad model={busiest} /> : <>{missing}</>;
}

export function RegionsView({ overview }: ViewProps) {
  const [filter, setFilter] = useState("");
  const names = (region: Region) => region.models.map((model) => model.name);
  const rows = worstFirst(overview).filter((region) => matches(filter, region.id, conditionOf(region).label, ...names(region)));
  const total = (format: (n: number) => string, value: (model: Model) => number) => (region: Region) =>
    isStale(region) ? missing : format(sum([...region.models, ...(region.forwarded ?? [])], value));
  return (
    <>
      <Heading title="Regions" lead="Regions in trouble come first, then those that take their clients. Load is that of the busiest model.">
        <Search label="Filter by name, state or model" value={filter} onChange={setFilter} />
      </Heading>
      <div class="card">
        {rows.length === 0 ? <Empty>{filter ? "No region matches the filter." : "No region has reported yet."}</Empty> : (
          <Table label="Regions" rows={rows} id={(region) => region.id} limit={25} columns={[
            ["Region", (region) => <RegionLink id={region.id} />, "first"],
            ["State", (region) => <Badge {...conditionOf(region)} />, "state"],
            ["Load", (region) => <BusiestModel region={region} />, "load"],
            ["Queue", total(count, (model) => model.queued), "number wide"],
            ["Requests/s", total(decimal, clientRate), "number wide"],
            ["Share", (region) => (isStale(region) ? missing : percent(region.traffic_share)), "number wide"],
            ["Models", (region) => <div class="clipped" title={names(region).join(", ")}>{names(region).join(", ")}</div>, "detours models wide"],
            ["Rerouting", (region) => <Rerouting region={region} models={overview.models} />, "detours wide below"],
          ]} />
        )}
      </div>
    </>
  );
}
