// A proxy that makes a small fleet look like one of 100 regions, which would be too much for a small machine to run.
import { once } from "node:events";
import { type Server, type ServerResponse, createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import type { Explanation, Overview, UsageReport, Verdicts, WhatIf } from "../src/schema";

const size = 100;

/** Fills a list with changed copies of its items. */
const fill = <T>(items: T[], change: (item: T, i: number) => Partial<T>): T[] =>
  Array.from({ length: items.length && size }, (_, i) => items[i] ?? { ...items[i % items.length]!, ...change(items[i % items.length]!, i) });

const regionName = (i: number): string => `cloud-southcentral-${i}`;
const inRegions = <T extends { region: string }>(items: T[]): T[] => fill<T>(items, (item, i) => ({ ...item, region: regionName(i) }));

function enlargeOverview(overview: Overview): Overview {
  const ready = overview.regions.find(({ state }) => state === "ready");
  // The copies lie on spirals around the originals. Only the first of them share their state.
  const regions = fill(overview.regions, ({ lat, lon }, i) => ({
    ...(i > 8 && { stale: false, ...ready }), id: regionName(i),
    lat: lat + 2 * Math.sqrt(i) * Math.sin(0.8 * i), lon: lon + 3 * Math.sqrt(i) * Math.cos(0.8 * i),
  }));
  return { ...overview, demo: false, regions, attention: fill(overview.attention, () => ({})) };
}

function enlargeUsage(report: UsageReport): UsageReport {
  const rows = fill(report.rows, ({ day }, i) => {
    const requests = Math.round(9e6 * (2 + Math.sin(i)));
    const earlier = day && new Date(Date.parse(day) - i * 86_400_000).toISOString().slice(0, 10);
    return { key: `customer-team-${i}`, day: earlier, requests, input_tokens: 1234 * requests, cached_tokens: 567 * requests, output_tokens: 321 * requests };
  });
  return { ...report, rows };
}

const routes: Record<string, (body: never) => unknown> = {
  "/api/v1/usage": enlargeUsage,
  "/api/v1/explain": (body: Explanation) => ({ ...body, candidates: inRegions(body.candidates) }),
  "/api/v1/whatif": (body: WhatIf) => ({ ...body, models: body.models.map((model) => ({ ...model, regions: inRegions(model.regions) })) }),
  "/api/v1/verdicts": (body: Verdicts) => ({ pods: fill(body.pods, (_, i) => ({ id: `vllm-7d9c5b6f48-${10_000 + i}`, served: 1_234_567 })) }),
};

async function relay(url: URL, to: ServerResponse): Promise<void> {
  if (url.pathname === "/api/v1/stream") {
    for (to.writeHead(200, { "Content-Type": "text/event-stream" }); !to.destroyed; await sleep(1000)) {
      const overview = (await (await fetch(new URL("overview", url))).json()) as Overview;
      to.write(`event: overview\ndata: ${JSON.stringify(enlargeOverview(overview))}\n\n`);
    }
    return;
  }
  const response = await fetch(url);
  const enlarge = response.ok && routes[url.pathname];
  to.writeHead(response.status, { "Content-Type": response.headers.get("Content-Type")! });
  to.end(enlarge ? JSON.stringify(enlarge((await response.json()) as never)) : await response.text());
}

/** Serves the dashboard at target on a free port of the same host. */
export async function magnify(target: string): Promise<Server> {
  const server = createServer((request, response) => void relay(new URL(request.url!, target), response).catch(() => response.destroy()));
  await once(server.listen(0, new URL(target).hostname).unref(), "listening");
  return server;
}
