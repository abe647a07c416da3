// A time series chart of a region's history.
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { missing } from "./format";
import type { History, Point } from "./schema";
import { Empty, useWidth } from "./widgets";

export interface Line {
  label: string;
  /** The name of a CSS custom property. */
  color: string;
  value: (point: Point) => number | undefined;
  isLimit?: boolean;
}

export interface ChartSpec {
  title: string;
  lines: Line[];
  format: (value: number) => string;
  /** The top of the y axis is at least this, so that noise near zero does not fill the chart. */
  minTop: number;
}

const height = 150;
const minSpan = 5 * 60; // seconds

const cssColor = (name: string) => () => getComputedStyle(document.documentElement).getPropertyValue(name);

/** Returns the chart's columns up to now, with nulls where the region did not report. */
function columns(history: History, lines: Line[], now: number): uPlot.AlignedData {
  const step = history.step_ms / 1000;
  const points = new Map(history.points.map((point) => [Date.parse(point.time) / 1000, point]));
  const end = Math.floor(now / step) * step;
  const times: number[] = [];
  for (let at = Math.max(end - 3600, Math.min(end - minSpan, ...points.keys())); at <= end; at += step) times.push(at);
  return [times, ...lines.map((line) => times.map((at) => (points.has(at) ? line.value(points.get(at)!) : null) ?? null))];
}

/** now is the director's time, in Unix seconds. */
export function Chart({ spec, history, now }: { spec: ChartSpec; history: History; now: number }) {
  const [element, width] = useWidth();
  const plot = useRef<uPlot | null>(null);
  useEffect(() => {
    const axis: uPlot.Axis = {
      stroke: cssColor("--muted"), font: "11px Inter, system-ui, sans-serif", ticks: { show: false }, grid: { stroke: cssColor("--line"), width: 1 },
    };
    const chart = new uPlot({
      width, height,
      padding: [10, 16, 0, 0],
      cursor: { y: false, drag: { x: false, y: false }, sync: { key: "history" } },
      scales: { y: { range: (_, __, max) => [0, Math.max(spec.minTop, (max ?? 0) * 1.1)] } },
      axes: [
        { ...axis, size: 26, space: 70, grid: { show: false }, incrs: [60, 120, 300, 600, 900, 1800],
          values: (_, ticks) => ticks.map((at) => new Date(at * 1000).toTimeString().slice(0, 5)) },
        { ...axis, size: 56, values: (_, ticks) => ticks.map(spec.format) },
      ],
      series: [
        { value: (_, at) => (at === null ? "" : `at ${new Date(at * 1000).toTimeString().slice(0, 8)}`) },
        ...spec.lines.map((line): uPlot.Series => ({
          label: line.label, stroke: cssColor(line.color), width: line.isLimit ? 1 : 1.75, dash: line.isLimit ? [4, 4] : undefined,
          points: { show: false },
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
  }, [spec, width]);
  useEffect(() => plot.current?.setData(columns(history, spec.lines, now)), [spec, width, history, now]);
  const isReported = history.points.some((point) => spec.lines[0]?.value(point) !== undefined);
  return (
    <figure class="chart">
      <figcaption>{spec.title}</figcaption>
      <div ref={element} hidden={!isReported} />
      {!isReported && <Empty>No pod has reported this.</Empty>}
    </figure>
  );
}
