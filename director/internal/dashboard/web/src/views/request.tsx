// One request: its path through regions and pods, and where its time went.
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useResource, withQuery } from "../api";
import type { Tone } from "../fleet";
import { capitalize, count, duration, marked, missing, percent, time } from "../format";
import { href } from "../route";
import type { UsageRequest, UsageRequests, UsageStep } from "../schema";
import { Badge, Card, Empty, Heading, Progress, Table, Warnings } from "../widgets";

export const RequestLink = ({ id }: { id: string }) =>
  <a href={href("requests", { id })} title={id}><code>{id.length > 14 ? `${id.slice(0, 12)}…` : id}</code></a>;

const outcomeTones: Record<string, Tone> = { served: "good", abandoned: "neutral", retried: "neutral", refused: "warning" };

const errorStatus = (status = 0): string => (status >= 300 ? ` (HTTP ${status})` : "");

export function Outcome({ outcome, reason, status }: { outcome: string; reason?: string; status?: number }) {
  return (
    <>
      <Badge label={capitalize(outcome)} tone={outcomeTones[outcome] ?? "critical"} />
      {" "}{reason}<span class="muted">{errorStatus(status)}</span>
    </>
  );
}

/** Names the provider, region or pod to which a request was sent. */
export function destination({ provider, region, pod }: Pick<UsageStep, "provider" | "region" | "pod">): string | undefined {
  if (provider) return `Provider ${provider}`;
  if (region) return `Region ${region}`;
  return pod && `Pod ${pod}`;
}

const stepKinds: Record<string, [label: string, tone: Tone | "accent"]> = {
  receive: ["Receiving", "neutral"],
  queue: ["Waiting for a slot", "warning"],
  "first-output": ["Waiting for output", "accent"],
  output: ["Relaying the output", "good"],
  retries: ["Further attempts", "warning"],
};

/** Explains the values of a step's why, in the words of rhumb requests. */
const spilloverReasons: Record<string, string> = {
  "shorter-wait": "the request was expected to wait less there",
  "faster-batch": "its pods were faster or ran fewer requests",
  "cached-there": "its pods were expected to have the prompt cached",
  "cache-room": "its caches had more room for the conversation, or keep the shared text",
  "queue-overflow": "the local queue was too long",
  "no-local-pod": "no local pod could serve the request",
  "local-trouble": "the request's pods were failing, stalled or about to stop",
};

const isFailure = ({ result }: UsageStep): boolean => result !== undefined && !["served", "moved", "client-gone"].includes(result);

/** Draws a step as a part of the request's duration. */
function Span({ step, total }: { step: UsageStep; total: number }) {
  const tone = isFailure(step) ? "critical" : (stepKinds[step.kind]?.[1] ?? "neutral");
  const width = (100 * step.took_ms) / total;
  return (
    <span class={`span ${tone}`} role="img" aria-label={`${percent(step.took_ms / total)} of the time`}>
      <span style={{ left: `min(${(100 * step.start_ms) / total}%, 100% - 2px)`, width: `${width}%` }} />
    </span>
  );
}

function RecordCard({ request }: { request: UsageRequest }) {
  const tokens = `${count(request.input_tokens)} input (${count(request.cached_tokens)} cached), ${count(request.output_tokens)} output`;
  const facts: [string, string | false | undefined][] = [
    ["Model", request.model + (request.requested_model === request.model ? "" : `, requested as ${request.requested_model}`)],
    ["Key", request.key],
    ["User", request.user],
    ["Client", request.client],
    ["Route", request.route],
    ["Ended", time(request.time)],
    ["Queued", request.queue_ms >= 0.5 && duration(request.queue_ms)],
    ["Time to first token", request.ttft_ms > 0 && duration(request.ttft_ms)],
    ["Took", duration(request.took_ms)],
    ["Tokens", request.input_tokens + request.output_tokens > 0 && tokens + (request.estimated ? ", estimated" : "")],
    ["Agent", request.agent],
    ["Geography", request.geography],
    ["gRPC status", request.grpc_status],
    ["Trace ID", request.trace_id],
  ];
  const place = request.agent ? `Accepted in ${marked(request.region)}` : "At the gateway";
  return (
    <Card title={request.spilled_from ? `Spilled over from ${marked(request.spilled_from)} to ${marked(request.region)}` : place} aside={<span><Outcome {...request} /></span>}>
      <dl class="facts body">{facts.map(([name, value]) => value && <div><dt>{name}</dt><dd>{value}</dd></div>)}</dl>
      {request.steps.length > 0 && <Table label="Steps" rows={request.steps} id={(step) => String(request.steps.indexOf(step))} columns={[
        ["Step", (step) => stepKinds[step.kind]?.[0] ?? step.kind, "first"],
        ["At", (step) => (
          <>
            {destination(step) ?? <span class="muted">Gateway</span>}
            {step.result && step.result !== "served" && <div class="muted">{step.result}{errorStatus(step.status)}</div>}
            {step.why && <div class="muted">Because {spilloverReasons[step.why] ?? step.why}</div>}
            {step.engine_error && <code class="engine-error">{step.engine_error}</code>}
          </>
        ), "first"],
        ["Took", (step) => (step.took_ms < 0.5 ? "<1 ms" : duration(step.took_ms)), "number"],
        ["Timeline", (step) => (request.took_ms > 0 ? <Span step={step} total={request.took_ms} /> : missing), "detours wide below"],
      ]} />}
    </Card>
  );
}

/** Reports whether the records include that of the region that accepted the client, and that of its last region. */
const isWholePath = ({ requests }: UsageRequests): boolean =>
  requests.some((first) => !first.spilled_from && (!first.spilled_to || requests.some((last) => last.region === first.spilled_to)));

export function RequestView({ id, lookup }: { id: string; lookup: ComponentChildren }) {
  // The request may still be running. Once it is shown, it stays, even after the agents have dropped it.
  const [found, setFound] = useState<UsageRequests>();
  const isDone = found !== undefined && isWholePath(found);
  const files = found ? "" : "true"; // a request that ends later is in memory, so one search of the files is enough
  const latest = useResource<UsageRequests>(isDone ? null : withQuery("requests", { id, files }), { every: 2000, id });
  const data = latest.data && latest.data.requests.length >= (found?.requests.length ?? 0) ? latest.data : found;
  useEffect(() => setFound(data), [data]);
  return (
    <>
      <Heading title="Request" lead={<code>{id}</code>}>{lookup}</Heading>
      {!isDone && <Progress of={latest} />}
      <Warnings of={data?.warnings} />
      {data?.requests.length === 0 && (
        <div class="card"><Empty>There is no record of this request. It may still be running. If it is old, only its agent's log and older usage files have it.</Empty></div>
      )}
      {data?.requests.map((request) => <RecordCard request={request} />)}
    </>
  );
}
