// The world map: regions by state and load, the clients that the plan sends to them, and spillover between them.
import { geoNaturalEarth1, geoPath } from "d3-geo";
import { useMemo, useState } from "preact/hooks";
import { feature } from "topojson-client";
import type { GeometryCollection, Topology } from "topojson-specification";
import atlas from "world-atlas/countries-110m.json";
import { type Condition, sum, targetUtilization } from "./fleet";
import { cellName, percent, plural } from "./format";
import { navigate } from "./route";
import type { Flow } from "./schema";
import { Select, useWidth } from "./widgets";

export interface Marker extends Condition {
  id: string;
  lat: number;
  lon: number;
  /** Absent if the region's load is unknown. */
  utilization?: number;
}

export interface Spillover {
  from: string;
  to: string;
  requests: number;
}

type Point = [x: number, y: number];
type Place = Pick<Marker, "lat" | "lon">;

const topology = atlas as unknown as Topology<{ countries: GeometryCollection }>;
const antarctica = "010";
const countries = feature(topology, topology.objects.countries);
countries.features = countries.features.filter((country) => country.id !== antarctica);

/** The areas that the map can show, as points (longitude, latitude) that must be visible. */
const areas: Record<string, Point[]> = {
  World: [[-142, 0], [172, 0], [0, 78], [0, -56]],
  "North America": [[-128, 35], [-62, 35], [-95, 56], [-95, 16]],
  Europe: [[-12, 48], [36, 48], [12, 63], [12, 35]],
  "Asia and Pacific": [[45, 0], [175, 0], [110, 45], [110, -44]],
};

// Above this many regions, markers are smaller and the user can zoom in on an area.
const crowded = 12;
const maxFlows = 80;

/** Adds up the flows of several busy models, each weighted by its request rate, and returns the largest. */
export function mergeFlows(models: { flows: Flow[]; requests_per_second: number }[]): Flow[] {
  const total = sum(models, (model) => model.requests_per_second);
  const merged = new Map<string, Flow>();
  for (const model of models) {
    const weight = model.requests_per_second / total;
    for (const flow of model.flows) {
      const key = flowKey(flow);
      merged.set(key, { ...flow, share: flow.share * weight + (merged.get(key)?.share ?? 0) });
    }
  }
  return [...merged.values()].filter((flow) => flow.share >= 0.001).sort((a, b) => b.share - a.share).slice(0, maxFlows);
}

const flowKey = (flow: Flow): string => `${flow.cell} ${flow.region} ${flow.rerouted ?? false}`;

/** Returns a path that bows to the north, or to the south if bend is negative. */
function curve([x1, y1]: Point, [x2, y2]: Point, bend: number): string {
  const side = x2 >= x1 ? bend : -bend;
  return `M${x1},${y1}Q${(x1 + x2) / 2 + (y2 - y1) * side},${(y1 + y2) / 2 - (x2 - x1) * side} ${x2},${y2}`;
}

interface Label {
  text: string;
  tone: string;
  x: number;
  y: number;
  width: number;
}

const labelHeight = 20;

/**
 * Places a label beside each marker that has room for one, in the order given. Markers in trouble may cover other
 * markers with their labels, but no label covers another.
 */
function placeLabels(markers: (Marker & { at: Point })[], radius: number, width: number, height: number): Label[] {
  const labels: Label[] = [];
  for (const marker of markers) {
    const isGood = marker.tone === "good";
    const state = isGood && marker.utilization !== undefined ? percent(marker.utilization) : marker.label.toLowerCase();
    const text = markers.length > crowded && (isGood || width < 500) ? marker.id : `${marker.id} · ${state}`;
    const w = text.length * 6.3 + 14; // an estimate for 11.5px text, which avoids measuring it
    const [x, y] = marker.at;
    const gap = radius + 4;
    if (x < 0 || x > width) continue;
    const centered = Math.max(2, Math.min(x - w / 2, width - w - 2));
    const spots: Point[] = [[centered, y - gap - labelHeight], [centered, y + gap], [x + gap, y - labelHeight / 2], [x - gap - w, y - labelHeight / 2]];
    const fits = ([left, top]: Point) =>
      left >= 0 && top >= 0 && left + w <= width && top + labelHeight <= height &&
      !labels.some((other) => left < other.x + other.width && other.x < left + w && Math.abs(top - other.y) < labelHeight + 1);
    const covered = ([left, top]: Point) =>
      markers.filter(({ at }) => at[0] > left - radius && at[0] < left + w + radius && at[1] > top - radius && at[1] < top + labelHeight + radius).length;
    const [spot] = spots.filter(fits).sort((a, b) => covered(a) - covered(b));
    if (spot && (!isGood || covered(spot) === 0)) labels.push({ text, tone: marker.tone, x: spot[0], y: spot[1], width: w });
  }
  return labels;
}

function RegionMarker({ marker, at, radius }: { marker: Marker; at: Point; radius: number }) {
  const { utilization, tone } = marker;
  const ring = radius * 0.68;
  const mark = radius * 0.36;
  const isBusy = tone === "good" && (utilization ?? 0) > targetUtilization + 0.005;
  return (
    <g class={`marker ${isBusy ? "warning" : tone}`} transform={`translate(${at.join()})`} onClick={() => navigate("region", { id: marker.id })}>
      <title>{`${marker.id}: ${marker.label}${utilization === undefined ? "" : `, ${percent(utilization)} of capacity`}`}</title>
      {tone === "good" ? (
        <>
          <circle class="plate" r={radius} />
          <circle class="track" r={ring} stroke-width={radius * 0.4} />
          <circle class="gauge" r={ring} stroke-width={radius * 0.4} pathLength={1} stroke-dasharray={`${Math.min(1, utilization ?? 0)} 1`} transform="rotate(-90)" />
          <circle class="solid" r={radius * 0.26} />
        </>
      ) : (
        <>
          <circle class="halo" r={radius * 1.7} />
          <circle class="solid" r={radius} />
          <path class="sign" d={{
            critical: `M${-mark},${-mark}L${mark},${mark}M${mark},${-mark}L${-mark},${mark}`,
            warning: `M0,${-mark * 1.3}V${mark * 0.2}M0,${mark * 1.3}v0.1`,
            neutral: `M${-mark},0H${mark}`,
          }[tone]} />
        </>
      )}
    </g>
  );
}

/** Markers are listed most important first. The tables beside the map give the same data to keyboards and screen readers. */
export function WorldMap({ markers, flows, spillover }: { markers: Marker[]; flows: Flow[]; spillover?: Spillover[] }) {
  const [element, width] = useWidth();
  const [area, setArea] = useState("World");
  const height = Math.round(Math.min(width * 0.52, innerHeight < 800 ? 330 : 440));
  const points = areas[area]!;
  const center = (points[0]![0] + points[1]![0]) / 2;
  const { project, land } = useMemo(() => {
    const projection = geoNaturalEarth1().rotate([-center, 0]);
    projection.fitSize([Math.max(width, 1), Math.max(height, 1)], { type: "MultiPoint", coordinates: points });
    return { project: ({ lon, lat }: Place) => projection([lon, lat]) ?? ([0, 0] as Point), land: geoPath(projection).digits(1)(countries) ?? "" };
  }, [area, width, height]);

  const isCrowded = markers.length > crowded;
  const radius = (isCrowded && area === "World" ? 6 : 12) * (width < 500 ? 0.7 : 1);
  const placed = markers.map((marker) => ({ ...marker, at: project(marker) }));
  const labels = placeLabels(placed, radius, width, height).filter((label) => label.tone !== "good" || !isCrowded || area !== "World");
  const troubled = markers.filter((marker) => marker.tone !== "good").length;
  const scale = width < 500 ? 0.6 : 1;
  const places = new Map(markers.map((marker) => [marker.id, marker]));

  /** Returns the path between two places. If the short way crosses the map's edge, it leaves on one side and enters on the other. */
  const arc = (from: Place, to: Place, bend: number): string => {
    const [start, end] = [project(from), project(to)];
    const degreesEast = ({ lon }: Place) => ((lon - center + 540) % 360) - 180;
    if (Math.abs(degreesEast(to) - degreesEast(from)) <= 180) return curve(start, end, bend);
    const shift = Math.sign(end[0] - start[0]) * (project({ lon: center + 179, lat: 0 })[0] - project({ lon: center - 179, lat: 0 })[0]);
    return curve(start, [end[0] - shift, end[1]], bend) + curve([start[0] + shift, start[1]], end, bend);
  };

  return (
    <div class="map">
      <div ref={element}>
        <svg width={width} height={height} role="img" aria-label={`Map of ${plural(markers.length, "region")}, ${troubled} of them not ready`}>
          <path class="land" d={land} />
          {flows.map((flow) => {
            const from = project(flow);
            const to = places.get(flow.region);
            return to && (
              <g key={flowKey(flow)} class={flow.rerouted ? "flow rerouted" : "flow"}>
                <title>{`${cellName(flow.cell)} to ${flow.region}: ${percent(flow.share)} of requests`}</title>
                <path d={arc(flow, to, 0.18)} stroke-width={scale * (0.6 + 6 * Math.sqrt(flow.share))} />
                <circle cx={from[0]} cy={from[1]} r={scale * (1.2 + 8 * Math.sqrt(flow.share))} />
              </g>
            );
          })}
          {spillover?.map(({ from, to, requests }) => places.has(from) && places.has(to) && (
            <path key={`${from} ${to}`} class="spill" d={arc(places.get(from)!, places.get(to)!, -0.22)}>
              <title>{`${from} spills ${plural(requests, "request")} over to ${to}`}</title>
            </path>
          ))}
          {placed.toReversed().map((marker) => <RegionMarker key={marker.id} marker={marker} at={marker.at} radius={radius} />)}
          {labels.map((label) => (
            <g class={`label ${label.tone}`} transform={`translate(${label.x},${label.y})`}>
              <rect width={label.width} height={labelHeight} rx="5" />
              <text x={label.width / 2} y="14">{label.text}</text>
            </g>
          ))}
        </svg>
      </div>
      <div class="legend">
        <span><i class="key ring" />Region and its load</span>
        <span><i class="key" />Clients</span>
        <span><i class="key rerouted" />Rerouted clients</span>
        {spillover && <span><i class="key spillover" />Spillover</span>}
        {isCrowded && <Select label="Map area" value={area} options={Object.keys(areas).map((name) => [name, name])} onChange={setArea} />}
      </div>
    </div>
  );
}
