// A time series chart.
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { missing } from "./format";
import type { History, Point, UsageReport, UsageRow } from "./schema";
import { Empty, useWidth } from "./widgets";

export interface Line<T> {
  label: string;
  /** The name of a CSS custom property. */
  color: string;
  value: (point: T) => number | undefined;
  isLimit?: boolean;
}

export interface ChartSpec<T> {
  title: string;
  lines: Line<T>[];
  format: (value: number) => string;
  /** The top of the y axis is at least this, so that noise near zero does not fill the chart. */
  minTop: number;
  /** Replaces the chart if it has no value. */
  absence?: string;
}

const height = 150;
const minSpan = 5 * 60; // seconds

const cssColor = (name: string) => () => getComputedStyle(document.documentElement).getPropertyValue(name);

/** Evenly spaced times in Unix seconds, and their points. A time without a point is a gap. */
interface Series<T> {
  times: number[];
  points: Map<number, T>;
  /** Draws a bar for each UTC day instead of lines. */
  isDaily?: boolean;
}

const day = 86_400;
const unix = (time: string): number => Date.parse(time) / 1000;
const steps = (first: number, last: number, step: number): number[] => Array.from({ length: (last - first) / step + 1 }, (_, i) => first + i * step);
const clock = (at: number): string => new Date(at * 1000).toTimeString().slice(0, 8);
const dayName = (at: number): string => new Date(at * 1000).toLocaleDateString("en-US", { month: "short", day: "numeric", timeZone: "UTC" });

/** now is the director's time. */
export function lastHour(history: History, now: string): Series<Point> {
  const step = history.step_ms / 1000;
  const points = new Map(history.points.map((point) => [unix(point.time), point]));
  const end = Math.floor(unix(now) / step) * step;
  return { times: steps(Math.max(end - 3600, Math.min(end - minSpan, ...points.keys())), end, step), points };
}

/** Takes a report that is grouped by day. */
export function byDay({ since, until, rows }: UsageReport): Series<UsageRow> {
  return { times: steps(unix(since), unix(until), day), points: new Map(rows.map((row) => [unix(row.day!), row])), isDaily: true };
}

const minuteAxis: uPlot.Axis = { incrs: [60, 120, 300, 600, 900, 1800], values: (_, ticks) => ticks.map((at) => clock(at).slice(0, 5)) };
const dayAxis: uPlot.Axis = { incrs: [1, 2, 4, 7, 10, 15].map((days) => days * day), values: (_, ticks) => ticks.map(dayName) };
// A time scale would put the ticks at local midnight. The margins make room for the outer bars.
const dayScale: uPlot.Scale = { time: false, range: (_, first, last) => [first - day / 2, last + day / 2] };

export function Chart<T>({ spec, series: { times, points, isDaily } }: { spec: ChartSpec<T>; series: Series<T> }) {
  const [element, width] = useWidth();
  const plot = useRef<uPlot | null>(null);
  useEffect(() => {
    const axis: uPlot.Axis = {
      stroke: cssColor("--muted"), font: "11px Inter, system-ui, sans-serif", ticks: { show: false }, grid: { stroke: cssColor("--line"), width: 1 },
    };
    const latest = isDaily ? "on the last day" : "";
    const chart = new uPlot({
      width, height,
      padding: [10, 16, 0, 0],
      cursor: { y: false, drag: { x: false, y: false }, sync: { key: isDaily ? "days" : "hour" } },
      scales: { x: isDaily ? dayScale : {}, y: { range: (_, __, max) => [0, Math.max(spec.minTop, (max ?? 0) * 1.1)] } },
      axes: [
        { ...axis, ...(isDaily ? dayAxis : minuteAxis), size: 26, space: 70, grid: { show: false } },
        { ...axis, size: 56, values: (_, ticks) => ticks.map(spec.format) },
      ],
      series: [
        { value: (_, at) => (at === null ? latest : isDaily ? `on ${dayName(at)}` : `at ${clock(at)}`) },
        ...spec.lines.map((line): uPlot.Series => ({
          label: line.label, stroke: cssColor(line.color), width: line.isLimit ? 1 : 1.75, dash: line.isLimit ? [4, 4] : undefined,
          points: { show: false },
          ...(isDaily && { paths: uPlot.paths.bars!({ size: [0.7, 40] }), fill: cssColor(line.color), width: 0 }),
          // Without a cursor, the legend shows the most recent value. The last period may not have one yet.
          value: (self, value, series, index) => {
            const shown = index === null ? (self.data[series]?.at(-1) ?? self.data[series]?.at(-2)) : value;
            return typeof shown === "number" ? spec.format(shown) : missing;
          },
        })),
      ],
    }, undefined, element.current!);
    plot.current = chart;
    // A canvas does not follow CSS, so it must be drawn again when the theme changes.
    const theme = new MutationObserver(() => chart.redraw());
    theme.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    return () => {
      theme.disconnect();
      chart.destroy();
    };
  }, [spec, width, isDaily]);
  const columns = spec.lines.map((line) => times.map((at) => (points.has(at) ? line.value(points.get(at)!) : null) ?? (isDaily ? 0 : null)));
  useEffect(() => plot.current?.setData([times, ...columns]));
  const isReported = [...points.values()].some((point) => spec.lines[0]?.value(point) !== undefined);
  return (
    <figure class="chart">
      <figcaption>{spec.title}</figcaption>
      <div ref={element} hidden={!isReported} />
      {!isReported && <Empty>{spec.absence ?? "Nothing has been recorded."}</Empty>}
    </figure>
  );
}
