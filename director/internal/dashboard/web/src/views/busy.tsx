// The keys and users that hold and wait for each busy model.
import { count, marked, percent, sentence } from "../format";
import { sum } from "../fleet";
import type { Overview, PressureBusy } from "../schema";
import { Card, Table, Text, UserLink, useLimit } from "../widgets";

const modelLimit = 3;

/** The requests of a key, or of one of its users. */
interface Row { key: string; user?: string; running: number; queued: number }

function BusyModel({ busy: { model, keys = [], users = [], others, advice = "", cap, warnings = [] } }: { busy: PressureBusy }) {
  const allKeys = others ? [...keys, { key: "Other keys", ...others }] : keys;
  const total = sum(allKeys, (row) => row.running + row.queued);
  const rows = allKeys.flatMap((row): Row[] => [row, ...users.filter(({ key }) => key === row.key)]);
  return (
    <Card title={`Keys that use ${marked(model)}`}>
      {rows.length > 0 && (
        <Table label={`Requests for ${model} by key`} rows={rows} id={(row) => JSON.stringify([row.key, row.user])} columns={[
          ["Key", (row) => (row.user
            ? <span class="user"><span class="muted">User </span><UserLink of={row.key} name={row.user} /></span>
            : <strong>{row.key || "No key"}</strong>), "first"],
          ["Running", (row) => count(row.running), "number"],
          ["Queued", (row) => count(row.queued), "number"],
          ["Share", (row) => percent((row.running + row.queued) / total), "number wide"],
        ]} />
      )}
      <div class="body">
        {cap && <p><Text of={advice} />: <code class="cap">{cap}</code></p>}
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
