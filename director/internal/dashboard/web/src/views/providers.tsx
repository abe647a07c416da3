// Each model of each hosted provider, as each agent has found it.
import type { Tone } from "../fleet";
import { capitalize } from "../format";
import type { Overview } from "../schema";
import { Badge, Card, Table } from "../widgets";

const stateTones: Record<string, Tone> = { failing: "critical", suspect: "warning", capped: "warning", serving: "good" };

export function Providers({ overview: { providers } }: { overview: Overview }) {
  if (!providers) return null;
  return (
    <Card title="Hosted providers">
      <Table label="Hosted providers" rows={providers} id={(row) => [row.provider, row.model, row.agent].join(" ")} limit={12} columns={[
        ["Provider", (row) => <><strong>{row.provider}</strong><div class="muted">{row.model} from {row.agent ?? row.region}</div></>, "first"],
        ["State", ({ state = "" }) => <Badge label={capitalize(state)} tone={stateTones[state] ?? "neutral"} />, "state"],
        ["Last error", (row) => row.error_time && <>{row.last_error}<div class="muted">{new Date(row.error_time).toLocaleString()}</div></>, "detours wide below"],
      ]} />
    </Card>
  );
}
