// Each pod with its verdict and the reason for it.
import { useState } from "preact/hooks";
import { useResource, withQuery } from "../api";
import type { Tone } from "../fleet";
import { capitalize, count, missing, percent, sentence } from "../format";
import type { Pod, Verdicts } from "../schema";
import { Badge, Card, Empty, Meter, Progress, Search, Table, UnknownSize, Warnings, matches } from "../widgets";

/** The verdicts, worst first. */
const verdictTones: Record<string, Tone> = {
  dead: "critical", failing: "critical", "no-model": "warning", paused: "warning", full: "neutral", serving: "good",
};

/** Ranks pods that get no requests first. A pod keeps its row when it becomes full. */
const rank = ({ verdict }: Pod): number => Object.keys(verdictTones).indexOf(verdict === "full" ? "serving" : verdict);

function PodLoad({ pod }: { pod: Pod }) {
  if (pod.slots === 0 || pod.verdict === "dead") return <>{missing}</>;
  return pod.unproven ? <UnknownSize load={pod.in_flight} /> : <Meter load={pod.in_flight} capacity={pod.slots} />;
}

const podLimit = 12;

export function Pods({ region }: { region: string }) {
  const verdicts = useResource<Verdicts>(withQuery("verdicts", { region }), { every: 2000 });
  const [filter, setFilter] = useState("");
  const { pods = [], warnings } = verdicts.data ?? {};
  const rows = pods.filter((pod) => matches(filter, pod.id, pod.model, pod.verdict)).sort((a, b) => rank(a) - rank(b));
  return (
    <Card title="Pods" aside={(pods.length > podLimit || filter) && <Search label="Filter pods" value={filter} onChange={setFilter} />}>
      <Progress of={verdicts} />
      <Warnings of={warnings} />
      {pods.length === 0 ? verdicts.data && !warnings && <Empty>No pod has been found. Check the pods' addresses.</Empty> : (
        <Table label="Pods" rows={rows} id={(pod) => `${pod.id} ${pod.model}`} limit={podLimit} columns={[
          ["Pod", (pod) => <><strong>{pod.id}</strong><div class="muted">{[pod.model, pod.engine].filter(Boolean).join(" on ")}</div></>, "first"],
          ["State", (pod) => <Badge label={capitalize(pod.verdict.replace("-", " "))} tone={verdictTones[pod.verdict] ?? "warning"} />, "state"],
          ["Load", (pod) => <PodLoad pod={pod} />, "load"],
          ["KV cache", (pod) => (pod.kv_cache === undefined ? missing : percent(pod.kv_cache)), "number wide"],
          ["Served", (pod) => count(pod.served), "number wide"],
          ["Failed", (pod) => count(pod.failed), "number wide"],
          ["Reason", (pod) => pod.why && sentence(pod.why), "detours wide below"],
        ]} />
      )}
    </Card>
  );
}
