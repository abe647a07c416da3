// What needs attention.
import { useResource, withQuery } from "../api";
import { isAboutPods } from "../condense";
import { problemsOf } from "../fleet";
import { duration, plural, time, unmarked } from "../format";
import { href } from "../route";
import type { Finding, Overview, Verdicts } from "../schema";
import { Card, Icon, Text, toneOf, useLimit } from "../widgets";

const findingLimit = 5;
const podLimit = 3;

/** These kinds have lines that end in a command or an engine's error, which must not run into the next. */
const linedKinds = ["overloaded", "fleet-overloaded", "pod-errors"];

function detailClass({ severity, kind = "" }: Finding): string {
  if (linedKinds.includes(kind)) return "lines";
  return severity === "info" ? "muted" : "";
}

/** Says for how long a finding has applied at the time now, and links to its runbook entry. */
function Background({ finding: { since, runbook, title }, now }: { finding: Finding; now: string }) {
  const seconds = Math.max(1, Math.floor((Date.parse(now) - Date.parse(since ?? now)) / 1000));
  const entry = runbook?.split("#")[1];
  return (
    <p class="background muted">
      {since && <time dateTime={since}>Since {time(since)} ({duration(1000 * seconds)})</time>}
      {entry && <a href={href("runbook", { id: entry })} aria-label={`Runbook for: ${unmarked(title)}`}>Runbook</a>}
    </p>
  );
}

/** Names the pods of a region that get no requests, with the cause. */
function PodsDown({ region }: { region: string }) {
  const pods = useResource<Verdicts>(withQuery("verdicts", { region }), { every: 3000 }).data?.pods ?? [];
  const down = new Map(pods.filter(({ verdict }) => verdict !== "serving" && verdict !== "full").map((pod) => [pod.id, pod]));
  return (
    <>
      {[...down.values()].slice(0, podLimit).map(({ id, verdict, why }) => (
        <p>Pod <code>{id}</code> {verdict === "no-model" ? "has no model" : `is ${verdict}`}{why && `: ${why}`}.</p>
      ))}
      {down.size > podLimit && <p>And {plural(down.size - podLimit, "more pod")}.</p>}
    </>
  );
}

/** Lists the findings of one region, or all. It shows nothing if there are none. */
export function Attention({ overview, region }: { overview: Overview; region?: string }) {
  const findings = overview.attention.filter((finding) => !region || finding.region === region);
  const [shown, more] = useLimit(findings, findingLimit);
  if (findings.length === 0) return null;
  const problems = problemsOf(findings).length;
  const notes = findings.length - problems;
  const summary = [problems && plural(problems, "problem"), notes && plural(notes, "note")].filter(Boolean).join(", ");
  return (
    <Card title="Needs attention" aside={<span class="muted">{summary}</span>}>
      <ul class="items findings">
        {shown.map((finding, i) => {
          const place = overview.standalone ? overview.regions[0]?.id : finding.region;
          // Naming pods takes a query to their agents, so the rest of a long list leaves that to the region's view.
          const namesPods = isAboutPods(finding) && i < findingLimit;
          const title = <Text of={finding.title} />;
          return (
            <li>
              <Icon tone={toneOf(finding.severity)} />
              <div class="grow">
                <strong>{finding.region && !region ? <a href={href("region", { id: finding.region })}>{title}</a> : title}</strong>
                {place && namesPods && <PodsDown region={place} />}
                {finding.detail && <p class={detailClass(finding)}><Text of={finding.detail} /></p>}
              </div>
              <Background finding={finding} now={overview.time} />
            </li>
          );
        })}
      </ul>
      {more}
    </Card>
  );
}
