// Figures that several views derive from the overview.
import { markedList } from "./format";
import type { Finding, Model, ModelResilience, Overview, Region, Traffic, UsageRow } from "./schema";

export type Tone = "good" | "warning" | "critical" | "neutral";

export interface Condition {
  label: string;
  tone: Tone;
}

/** The utilization at which the planner starts to send clients elsewhere. */
export const targetUtilization = 0.85;

/** The value of a model's `failing` while its pods are only silent, and may be busy. */
const silentShare = 0.999;

export const sum = <T>(all: T[], value: (item: T) => number): number => all.reduce((total, item) => total + value(item), 0);

/** Reports whether a region's status is too old to describe its load. */
export const isStale = (region: Region): boolean => region.stale === true || region.heard === "not";

/** Returns the findings that are more than notes. */
export const problemsOf = (findings: Finding[]): Finding[] => findings.filter(({ severity }) => severity !== "info");

export const tokensOf = (row: UsageRow): number => row.input_tokens + row.output_tokens;

export const loadOf = (model: Model): number => model.in_flight + model.queued;

/** Returns the statuses of one model in a region, or of all models if the name is empty. */
export const modelsOf = (region: Region, name: string): Model[] =>
  name ? region.models.filter((model) => model.name === name) : region.models;

/** Reports whether a region would serve a client of any of the given models from its own pods. */
export const isServing = (region: Region, models = region.models): boolean =>
  region.state === "ready" && models.some((model) => model.pods_taking > 0 && model.failing !== 1);

/** Reports whether a model's slots are a guess, because its pods have never been full. */
export const isGuessed = (model: Model): boolean => model.proven_slots !== undefined;

/** Returns the fraction of a model's slots that are in use, unless that is unknown. */
export function fillOf(model: Model): number | undefined {
  if (loadOf(model) === 0 || model.slots === 0) return 0;
  return isGuessed(model) ? undefined : loadOf(model) / model.slots;
}

/** Returns the utilization of a model in a region or, if the name is empty, of the region's busiest model. It may be unknown. */
export function utilization(region: Region, name: string): number | undefined {
  const fills = modelsOf(region, name).map(fillOf);
  return isStale(region) || fills.includes(undefined) ? undefined : Math.max(0, ...fills.map(Number));
}

/** Returns the requests per second that clients send to a region. Those that spill over count where they first arrive. */
export const clientRate = (model: Model): number => Math.max(0, model.requests_per_second - (model.spilled_in_per_second ?? 0));

/** Summarizes a region's health state and, if it is ready, the state of one model or of all. */
export function conditionOf(region: Region, name = ""): Condition {
  switch (region.state) {
    case "ready":
      break;
    case "lost":
      return { label: "Lost", tone: "critical" };
    case "degraded":
      return { label: "Degraded", tone: "warning" };
    case "draining":
      return { label: "Draining", tone: "neutral" };
    case "leaving":
      return { label: "Leaving", tone: "neutral" };
    default:
      return { label: "Unknown", tone: "warning" };
  }
  const models = modelsOf(region, name);
  if (isStale(region)) return { label: "No status", tone: "warning" };
  if (models.every((model) => model.pods_taking === 0)) return { label: "No pods", tone: "warning" };
  if (models.some((model) => model.failing === 1)) return { label: "Failing", tone: "critical" };
  if (models.some((model) => model.wait_ms >= 1000)) return { label: "Overloaded", tone: "warning" };
  if (models.some((model) => model.failing === silentShare)) return { label: "Silent", tone: "neutral" };
  if (models.some((model) => model.failing)) return { label: "Recovering", tone: "neutral" };
  if (models.some((model) => model.slowdown_ms)) return { label: "Slow", tone: "neutral" };
  return { label: "Ready", tone: "good" };
}

/** Names the regions whose loss a model would not survive, or says that this is unknown. */
export function dependence({ needs = [] }: ModelResilience): { label: string; tone: "neutral" | "warning" } {
  if (needs.length === 0) return { label: "Failover unproven", tone: "neutral" };
  return { label: `Depends on ${needs.length === 1 ? markedList(needs) : `${needs.length} regions`}`, tone: "warning" };
}

/**
 * Returns the regions that a region's clients are rerouted to, and the regions whose clients it takes. Both lists start
 * with the largest share of the given models' traffic.
 */
export function reroutesOf(region: Region, models: Traffic[]): { to: string[]; from: string[] } {
  const moves = models.flatMap((model) => model.moves).filter((move) => move.share >= 0.0005).sort((a, b) => b.share - a.share);
  return {
    to: [...new Set(moves.filter((move) => move.from === region.id).map((move) => move.to))],
    from: [...new Set(moves.filter((move) => move.to === region.id).map((move) => move.from))],
  };
}

const toneOrder: Tone[] = ["critical", "warning", "neutral", "good"];

/**
 * Sorts regions in trouble first, then those that take their clients, then those that overflow, then by name. Load is
 * ignored so that rows do not move every second.
 */
export function worstFirst({ regions, models }: Overview, model = ""): Region[] {
  const tones = new Map(regions.map((region) => [region.id, conditionOf(region, model).tone]));
  const moves = models.filter((traffic) => !model || traffic.model === model).flatMap((traffic) => traffic.moves);
  const takers = new Set(moves.filter((move) => tones.get(move.from) !== "good").map((move) => move.to));
  const givers = new Set(moves.map((move) => move.from));
  const rank = ({ id }: Region) => 3 * toneOrder.indexOf(tones.get(id)!) + (takers.has(id) ? 0 : givers.has(id) ? 1 : 2);
  return regions.toSorted((a, b) => rank(a) - rank(b) || a.id.localeCompare(b.id));
}
