// Small components that several views share.
import { type ComponentChildren, Fragment, type RefObject } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Resource } from "./api";
import { type Condition, type Tone, isGuessed, loadOf, targetUtilization } from "./fleet";
import { count, decimal, duration, list, percent, sentence, splitMarked } from "./format";
import { href } from "./route";
import type { Finding, Model, Overview, Region } from "./schema";

/** Shows a sentence with its marked names in another typeface. */
export const Text = ({ of }: { of: string }) => <>{splitMarked(of).map((part, i) => (i % 2 === 0 ? part : <code class="marked">{part}</code>))}</>;

export function Heading(props: { title: ComponentChildren; lead?: ComponentChildren; children?: ComponentChildren }) {
  return (
    <div class="heading">
      <div>
        <h1>{props.title}</h1>
        {props.lead && <p class="muted">{props.lead}</p>}
      </div>
      {props.children && <div class="controls">{props.children}</div>}
    </div>
  );
}

export function Card(props: { title: string; lead?: ComponentChildren; aside?: ComponentChildren; class?: string; children: ComponentChildren }) {
  const id = useId();
  return (
    <section class={`card ${props.class ?? ""}`} aria-labelledby={id}>
      <div class="card-head">
        <div><h2 id={id}><Text of={props.title} /></h2>{props.lead}</div>
        {props.aside && <div class="controls">{props.aside}</div>}
      </div>
      {props.children}
    </section>
  );
}

export const Badge = ({ label, tone }: Condition) => <span class={`badge ${tone}`}><Text of={label} /></span>;

export const RegionLink = ({ id }: { id: string }) => <a class="name" href={href("region", { id })}>{id}</a>;

export const UserLink = ({ of, name }: { of: string; name: string }) =>
  <a class="name key-id" href={href("requests", { key: of, user: name, show: "latest" })}>{name}</a>;

export const KeyLink = ({ id }: { id: string }) => <a class="name key-id" href={href("requests", { key: id, show: "latest" })}>{id}</a>;

/** Lists the other names of a model, if it has any. */
export function Aliases({ overview: { aliases = {} }, model }: { overview: Overview; model: string }) {
  const names = Object.keys(aliases).filter((name) => aliases[name] === model);
  return names.length === 0 ? null : <div class="muted aliases" title={names.join(", ")}>{names.length === 1 ? "Alias" : "Aliases"}: {list(names, 6)}</div>;
}

export const NoStatus = ({ region }: { region: Region }) =>
  <span class="muted">No status<span class="wide"> for {duration(region.status_age_ms)}</span></span>;

export const Empty = ({ children }: { children: ComponentChildren }) => <p class="empty">{children}</p>;

export const toneOf = (severity: Finding["severity"]): Tone => (severity === "info" ? "neutral" : severity);

const iconPaths: Record<Tone, string> = {
  good: "M5 8.2l2 2 4-4.4",
  warning: "M8 4.5v4M8 11.3v.2",
  critical: "M5.5 5.5l5 5M10.5 5.5l-5 5",
  neutral: "M8 7.5v4M8 4.5v.2",
};
const iconLabels: Record<Tone, string> = { good: "OK", warning: "Warning", critical: "Critical", neutral: "Note" };

export function Icon({ tone }: { tone: Tone }) {
  return (
    <svg class={`icon ${tone}`} viewBox="0 0 16 16" role="img" aria-label={iconLabels[tone]}>
      <circle cx="8" cy="8" r="8" />
      <path d={iconPaths[tone]} />
    </svg>
  );
}

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return (
    <div class={`notice ${tone}`}>
      <Icon tone={tone} />
      <div>{children}</div>
    </div>
  );
}

/** Shows that a resource is loading, has failed, or is out of date. It shows nothing for a current one. */
export function Progress({ of }: { of: Resource<unknown> }) {
  if (!of.error) return of.data === undefined ? <Empty>Loading…</Empty> : null;
  return (
    <div role="alert">
      <Notice tone="warning">
        {sentence(of.error)}
        {of.data !== undefined && " The data below is stale."}
      </Notice>
    </div>
  );
}

/** Shows the first warnings of a response that was collected from the agents. */
export function Warnings({ of = [] }: { of?: string[] }) {
  const most = 3;
  return of.length === 0 ? null : (
    <div class="warnings">
      <Notice tone="warning">
        {of.slice(0, most).map((warning) => <div><Text of={sentence(warning)} /></div>)}
        {of.length > most && <div>And {count(of.length - most)} more.</div>}
      </Notice>
    </div>
  );
}

export function Bar({ fraction, tone }: { fraction: number; tone: Tone | "accent" }) {
  return (
    <span class={`bar ${tone}`}>
      <span style={{ width: `${Math.min(1, fraction || 0) * 100}%` }} />
    </span>
  );
}

/** Takes the place of a Meter while the capacity is a guess. */
export const UnknownSize = ({ load, state = "running" }: { load: number; state?: string }) =>
  <span class="unknown-size">{decimal(load)} {state}<span class="muted">, size not yet known</span></span>;

export const ModelLoad = ({ model }: { model: Model }) =>
  isGuessed(model) ? <UnknownSize load={model.in_flight} /> : <Meter load={loadOf(model)} capacity={model.slots} />;

/** Shows load against capacity, both in slots. */
export function Meter({ load, capacity }: { load: number; capacity: number }) {
  const fraction = load === 0 ? 0 : load / capacity;
  return (
    <span class="meter">
      <Bar fraction={fraction} tone={fraction > 1 ? "critical" : fraction > targetUtilization + 0.005 ? "warning" : "accent"} />
      <span class="meter-value">{capacity > 0 ? percent(fraction) : ""}</span>
      <span class="muted wide">{decimal(load)} of {count(capacity)} slots</span>
    </span>
  );
}

// The page renders every second, which would take too long with thousands of rows.
const pageSize = 200;

/** Returns the first items, up to limit, and a button with which the user can ask for more. */
export function useLimit<T>(items: T[], limit: number): [shown: T[], button: ComponentChildren] {
  const [extra, setExtra] = useState(0);
  const hidden = items.length - limit - extra;
  const offer = hidden > pageSize ? `Show ${pageSize} more of ${count(items.length)}` : `Show all ${count(items.length)}`;
  return [items.slice(0, limit + extra), items.length > limit && (
    <button class="more" aria-expanded={hidden <= 0} onClick={() => setExtra(hidden > 0 ? extra + pageSize : 0)}>
      {hidden > 0 ? offer : "Show fewer"}
    </button>
  )];
}

/** A column's heading and the classes of its cells: "number" aligns them right, and "wide" hides them on phones. */
export type Column<T> = [heading: string, cell: (row: T) => ComponentChildren, classes?: string];

/**
 * A table that shows only its first rows, up to limit, until the user asks for more. On phones, a column with the
 * class "below" is shown under its row instead.
 */
export function Table<T>(props: { label: string; rows: T[]; id: (row: T) => string; columns: Column<T>[]; limit?: number }) {
  const [rows, more] = useLimit(props.rows, props.limit ?? Infinity);
  const below = props.columns.find(([, , classes]) => classes?.includes("below"));
  const phoneColumns = props.columns.filter(([, , classes]) => !classes?.includes("wide")).length;
  return (
    <>
      <div class="scroll" tabIndex={0} role="group" aria-label={props.label}>
        <table>
          <thead>
            <tr>{props.columns.map(([heading, , classes]) => <th scope="col" class={classes}>{heading}</th>)}</tr>
          </thead>
          <tbody>
            {rows.map((row) => (
              <Fragment key={props.id(row)}>
                <tr>{props.columns.map(([, cell, classes]) => <td class={classes}>{cell(row)}</td>)}</tr>
                {below && <tr class="narrow"><td colSpan={phoneColumns}>{below[1](row)}</td></tr>}
              </Fragment>
            ))}
          </tbody>
        </table>
      </div>
      {more}
    </>
  );
}

export type Option = [value: string, label: string];

export const optionsOf = (names: string[]): Option[] => names.map((name) => [name, name]);

export function Select(props: { label: string; value: string; options: Option[]; onChange: (value: string) => void }) {
  return (
    <select aria-label={props.label} value={props.value} onChange={(event) => props.onChange(event.currentTarget.value)}>
      {props.options.map(([value, label]) => <option key={value} value={value}>{label}</option>)}
    </select>
  );
}

export function Search(props: { label: string; value: string; onChange: (value: string) => void }) {
  return (
    <input type="search" aria-label={props.label} placeholder={props.label} value={props.value}
      onInput={(event) => props.onChange(event.currentTarget.value)} />
  );
}

export const matches = (filter: string, ...texts: (string | undefined)[]): boolean =>
  texts.join(" ").toLowerCase().includes(filter.trim().toLowerCase());

/** Returns a reference for an element, and that element's current width. */
export function useWidth(): [RefObject<HTMLDivElement>, number] {
  const element = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const target = element.current!;
    setWidth(target.clientWidth);
    // Resizing the content within the observer's callback would make the browser report a loop.
    const observer = new ResizeObserver(() => requestAnimationFrame(() => setWidth(target.clientWidth)));
    observer.observe(target);
    return () => observer.disconnect();
  }, []);
  return [element, width];
}
