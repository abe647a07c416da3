// State changes, overrides and reloads, as this director saw them.
import { useState } from "preact/hooks";
import { useResource } from "../api";
import { time, unmarked } from "../format";
import { ActiveOverrides } from "../overrides";
import { type ViewProps, href } from "../route";
import type { Event } from "../schema";
import { Empty, Heading, Icon, Progress, Search, Select, Text, matches, toneOf, useLimit } from "../widgets";

export function EventList({ events, limit }: { events: Event[]; limit: number }) {
  const [shown, more] = useLimit(events, limit);
  return events.length === 0 ? <Empty>No events.</Empty> : (
    <>
      <ul class="items events">
        {shown.map((event) => (
          <li key={event.id}>
            <time class="muted" dateTime={event.time} title={event.time}>{time(event.time, true)}</time>
            <Icon tone={toneOf(event.severity)} />
            <div>
              {event.region ? <a href={href("region", { id: event.region })}><Text of={event.title} /></a> : <Text of={event.title} />}
              {event.detail && <p class="muted"><Text of={event.detail} /></p>}
            </div>
          </li>
        ))}
      </ul>
      {more}
    </>
  );
}

export function EventsView({ overview, eventVersion }: ViewProps) {
  const events = useResource<Event[]>("events", { on: eventVersion });
  const [kind, setKind] = useState("");
  const [filter, setFilter] = useState("");
  return (
    <>
      <Heading title="Events" lead={`What ${overview.standalone ? "this gateway" : overview.director} has seen since it started, newest first.`}>
        <Search label="Filter events" value={filter} onChange={setFilter} />
        <Select label="Kind" value={kind} onChange={setKind}
          options={[["", "All kinds"], ["region", "Region states"], ["pods", "Pods"], ["override", "Overrides"], ["config", "Configuration"]]} />
      </Heading>
      <ActiveOverrides overrides={overview.overrides} />
      <Progress of={events} />
      {events.data && (
        <div class="card">
          <EventList limit={25} events={events.data.filter((event) => (!kind || event.kind === kind) && matches(filter, unmarked(`${event.title} ${event.detail ?? ""}`)))} />
        </div>
      )}
    </>
  );
}
