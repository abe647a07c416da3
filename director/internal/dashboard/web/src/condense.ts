// The admin API reports by model name. The page shows each pool of pods, and each loss of pods, only once.
import { markedList } from "./format";
import type { Finding, Overview } from "./schema";

export const isAlias = ({ aliases = {} }: Overview, name: string): boolean => Object.hasOwn(aliases, name);

const podKinds = ["model-unavailable", "no-pods", "pods-down"];

export const isAboutPods = ({ kind = "" }: Finding): boolean => podKinds.includes(kind);

/** Returns the title of a finding about pods without the model's name, with which it ends. */
const stemOf = ({ title }: Finding): string => title.replace(/(`[^`]*`|"(\\.|[^"\\])*")$/, "");

/** Combines findings, of which the first is the worst. */
function merge(findings: Finding[]): Finding {
  const worst = findings[0]!;
  if (findings.length === 1) return worst;
  const [title = "", ...milder] = [...new Set(findings.map(stemOf))].map((stem) =>
    stem + markedList(findings.filter((finding) => stemOf(finding) === stem).map(({ model = "" }) => model).sort()));
  const detail = [...milder.map((text) => `${text}.`), worst.detail].filter(Boolean).join("\n");
  return { ...worst, title, detail, since: findings.map(({ since }) => since).sort()[0] };
}

/** Leaves one finding about the pods of each region, since a pod may serve many models. */
function mergeByRegion(findings: Finding[]): Finding[] {
  const groups = new Map<Finding | string | undefined, Finding[]>();
  for (const finding of findings) {
    const key = isAboutPods(finding) && finding.model ? finding.region : finding;
    groups.set(key, [...(groups.get(key) ?? []), finding]);
  }
  return [...groups.values()].map(merge);
}

/** Returns the overview without the rows of aliases, and with merged findings. */
export function condense(overview: Overview): Overview {
  const { models, regions, resilience, attention } = overview;
  const isModel = ({ model }: { model: string }) => !isAlias(overview, model);
  const inTrouble = new Set(attention.filter(({ severity }) => severity !== "info").map(({ model }) => model));
  return {
    ...overview,
    attention: mergeByRegion(attention),
    models: models.filter(isModel).sort((a, b) => Number(inTrouble.has(b.model)) - Number(inTrouble.has(a.model))),
    regions: regions.map((region) => ({ ...region, models: region.models.filter(({ name }) => !isAlias(overview, name)) })),
    resilience: resilience && { ...resilience, models: resilience.models.filter(isModel) },
  };
}
