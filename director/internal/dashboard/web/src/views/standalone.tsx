// The overview of an agent outside any fleet: its models, pods and history.
import { useResource } from "../api";
import type { Tone } from "../fleet";
import { capitalize, count, missing, sentence } from "../format";
import { type ViewProps, navigate } from "../route";
import { Badge, Card, Empty, Meter, Progress, Table } from "../widgets";
import { Attention, Headline, type Pool, poolColumns } from "./overview";
import { LastHour } from "./region";

/** An element of an agent's GET /api/v1/pods, which is not in the director's OpenAPI document. */
interface Pod {
  id: string;
  model: string;
  verdict: string;
  why?: string;
  engine?: string;
  in_flight: number;
  slots: number;
  served: number;
  failed: number;
}

const verdictTones: Record<string, Tone> = { serving: "good", full: "neutral", paused: "neutral", dead: "critical" };

function Pods() {
  const pods = useResource<Pod[]>("pods", { every: 1000 });
  const discovered = useResource<{ pod: string }[]>("engines", { every: 5000 });
  // A pod that has never answered has no model, and so no entry of its own.
  const silent = (discovered.data ?? []).filter(({ pod }) => pods.data?.every(({ id }) => id !== pod));
  const rows = [
    ...silent.map(({ pod }): Pod => ({ id: pod, model: "", verdict: "no model", why: "it has not listed a model yet", in_flight: 0, slots: 0, served: 0, failed: 0 })),
    ...(pods.data ?? []),
  ];
  return (
    <Card title="Pods">
      <Progress of={pods} />
      {rows.length === 0 ? pods.data && <Empty>No pod has been found. Check its host name.</Empty> : (
        <Table label="Pods" rows={rows} id={(pod) => `${pod.id} ${pod.model}`} limit={12} columns={[
          ["Pod", (pod) => <><strong>{pod.id}</strong>{pod.why && <div class="muted">{sentence(pod.why)}</div>}</>, "first"],
          ["State", (pod) => <Badge label={capitalize(pod.verdict)} tone={verdictTones[pod.verdict] ?? "warning"} />, "state"],
          ["Load", (pod) => (pod.slots > 0 ? <Meter load={pod.in_flight} capacity={pod.slots} /> : missing), "load"],
          ["Model", (pod) => pod.model || missing, "wide"],
          ["Engine", (pod) => pod.engine ?? missing, "wide"],
          ["Served", (pod) => count(pod.served), "number wide"],
          ["Failed", (pod) => count(pod.failed), "number wide"],
        ]} />
      )}
    </Card>
  );
}

const fleetColumns = ["Share", "Rerouting"];

export function StandaloneView({ overview, params }: ViewProps) {
  const region = overview.regions[0]!;
  const pools = region.models.map((model): Pool => ({ region, model }));
  const model = region.models.find(({ name }) => name === params.model) ?? region.models[0];
  return (
    <>
      <Headline overview={overview} />
      {overview.attention.length > 0 && <Attention findings={overview.attention} />}
      {model && (
        <Card title="Models">
          <Table label="Models" rows={pools} id={(pool) => pool.model.name} limit={8}
            columns={[["Model", (pool) => <strong>{pool.model.name}</strong>, "first"], ...poolColumns.filter(([title]) => !fleetColumns.includes(title))]} />
        </Card>
      )}
      <Pods />
      {model && <LastHour region={region} model={model.name} now={Date.parse(overview.time) / 1000} onModel={(name) => navigate("", { model: name })} />}
    </>
  );
}
