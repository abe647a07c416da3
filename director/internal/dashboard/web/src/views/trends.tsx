// Charts of all regions together.
import { useResource, withQuery } from "../api";
import { Chart, type ChartSpec, byDay, lastHour } from "../chart";
import { tokensOf } from "../fleet";
import { decimal, shortCount } from "../format";
import type { History, Point, UsageReport, UsageRow } from "../schema";
import { Card, Progress } from "../widgets";

const requests: ChartSpec<Point> = { title: "Requests per second", format: decimal, minTop: 1, lines: [
  { label: "Arriving", color: "--accent", value: (point) => point.requests_per_second },
  { label: "Errors", color: "--critical", value: (point) => point.errors_per_second },
] };
const recentRequests = { ...requests, title: "Requests per second, last hour" };

const load: ChartSpec<Point> = { title: "Load", format: decimal, minTop: 4, lines: [
  { label: "Running", color: "--accent", value: (point) => point.in_flight },
  { label: "Queued", color: "--warning", value: (point) => point.queued },
] };

const daily: ChartSpec<UsageRow>[] = [
  { title: "Tokens per day", format: shortCount, minTop: 12, lines: [{ label: "Tokens", color: "--accent", value: tokensOf }] },
  { title: "Requests per day", format: shortCount, minTop: 12, lines: [{ label: "Requests", color: "--accent", value: (row) => row.requests }] },
];

const useHistory = (model: string) => useResource<History>(withQuery("history", { region: "*", model: model || "*" }), { every: 5000 });

/** Shows one model, or all if the name is empty. */
export function FleetHour({ model, now }: { model: string; now: string }) {
  const history = useHistory(model);
  const series = history.data && lastHour(history.data, now);
  return (
    <Card title="Last hour">
      <Progress of={history} />
      {series && <div class="charts">{[requests, load].map((spec) => <Chart spec={spec} series={series} />)}</div>}
    </Card>
  );
}

export function UsageOverTime({ days, every, now }: { days: { since: string; until: string }; every: number; now: string }) {
  const usage = useResource<UsageReport>(withQuery("usage", { ...days, by: "day" }), { every });
  const history = useHistory("");
  const series = usage.data && byDay(usage.data);
  return (
    <Card title="Over time" aside={<span class="muted">All keys and models</span>}>
      <Progress of={history.error ? history : usage} />
      {series && (
        <div class="charts">
          {daily.map((spec) => <Chart spec={spec} series={series} />)}
          {history.data && <Chart spec={recentRequests} series={lastHour(history.data, now)} />}
        </div>
      )}
    </Card>
  );
}
