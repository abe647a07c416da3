// The keys that hold and wait for each busy model.
import { count, percent, sentence } from "../format";
import { sum } from "../fleet";
import type { Overview, PressureBusy } from "../schema";
import { Card, Table, useLimit } from "../widgets";

const modelLimit = 3;

function BusyModel({ busy: { model, keys = [], others, advice, cap, warnings = [] } }: { busy: PressureBusy }) {
  const rows = others ? [...keys, { key: "Other keys", ...others }] : keys;
  const total = sum(rows, (row) => row.running + row.queued);
  return (
    <Card title={`Keys that use ${model}`}>
      {rows.length > 0 && (
        <Table label={`Requests for ${model} by key`} rows={rows} id={(row) => row.key} columns={[
          ["Key", (row) => <strong>{row.key || "No key"}</strong>, "first"],
          ["Running", (row) => count(row.running), "number"],
          ["Queued", (row) => count(row.queued), "number"],
          ["Share", (row) => percent((row.running + row.queued) / total), "number wide"],
        ]} />
      )}
      <div class="body">
        {cap && <p>{advice}: <code class="cap">{cap}</code></p>}
        {warnings.map((warning) => <p class="muted">{sentence(warning)}</p>)}
      </div>
    </Card>
  );
}

/** Shows the busy models of one region, or of the fleet. */
export function BusyModels({ overview, region }: { overview: Overview; region?: string }) {
  const [shown, more] = useLimit((overview.busy ?? []).filter((busy) => busy.region === region), modelLimit);
  return <>{shown.map((busy) => <BusyModel key={busy.model} busy={busy} />)}{more}</>;
}
