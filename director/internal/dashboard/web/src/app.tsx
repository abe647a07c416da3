// The page's frame: navigation, theme, sign-in and the state of the connection.
import { type FunctionComponent, render } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Feed, saveToken, savedToken, useFeed } from "./api";
import { problemsOf } from "./fleet";
import { capitalize, duration, plural, time, timeZone } from "./format";
import { type ViewProps, href, useRoute } from "./route";
import { EventsView } from "./views/events";
import { KeysView } from "./views/keys";
import { OverviewView } from "./views/overview";
import { RegionView } from "./views/region";
import { RegionsView } from "./views/regions";
import { RequestsView } from "./views/requests";
import { RunbookView } from "./views/runbook";
import { StandaloneView } from "./views/standalone";
import { UsageView } from "./views/usage";
import { WhatIfView } from "./views/whatif";
import { WhyView } from "./views/why";
import { Badge, Heading, Notice, Select } from "./widgets";
import "./style.css";

interface Tab {
  view: string;
  title: string;
  component: FunctionComponent<ViewProps>;
}

const fleetTabs: Tab[] = [
  { view: "", title: "Overview", component: OverviewView },
  { view: "regions", title: "Regions", component: RegionsView },
  { view: "requests", title: "Requests", component: RequestsView },
  { view: "why", title: "Why", component: WhyView },
  { view: "whatif", title: "What if", component: WhatIfView },
  { view: "events", title: "Events", component: EventsView },
  { view: "usage", title: "Usage", component: UsageView },
  { view: "keys", title: "Keys", component: KeysView },
];

const standaloneTabs: Tab[] = [
  { view: "", title: "Overview", component: StandaloneView },
  { view: "requests", title: "Requests", component: RequestsView },
  { view: "events", title: "Events", component: EventsView },
  { view: "usage", title: "Usage", component: UsageView },
  { view: "keys", title: "Keys", component: KeysView },
];

/** Findings link to this view, which the navigation does not list. */
const runbookTab: Tab = { view: "runbook", title: "Runbook", component: RunbookView };

const themeKey = "rhumb-theme";
const prefersDark = matchMedia("(prefers-color-scheme: dark)");

function applyTheme(): void {
  document.documentElement.dataset.theme = localStorage.getItem(themeKey) || (prefersDark.matches ? "dark" : "light");
}

function ThemeSelect() {
  const [theme, setTheme] = useState(localStorage.getItem(themeKey) ?? "");
  return (
    <label class="theme">
      <span class="muted wide">Theme</span>
      <Select label="Theme" value={theme} options={[["", "Auto"], ["light", "Light"], ["dark", "Dark"]]} onChange={(value) => {
        localStorage.setItem(themeKey, value);
        setTheme(value);
        applyTheme();
      }} />
    </label>
  );
}

function SignIn({ onToken }: { onToken: (token: string) => void }) {
  const [token, setToken] = useState("");
  return (
    <form class="card body stack sign-in" onSubmit={(event) => {
      event.preventDefault();
      onToken(token.trim());
    }}>
      <h1>Sign in</h1>
      <p class="muted">Enter the admin token. It is kept until you close this tab.</p>
      {savedToken() && <div role="alert"><Notice tone="critical">Rhumb did not accept the token.</Notice></div>}
      <label>Token
        <input type="password" required pattern="[ -~]+" autocomplete="current-password" value={token} onInput={(event) => setToken(event.currentTarget.value)} />
      </label>
      <button class="primary">Sign in</button>
      <h2>Where to find the token</h2>
      <dl class="stack">
        <div><dt>For rhumb serve</dt><dd><code>cat ~/.local/state/rhumb/admin.token</code></dd></div>
        <div><dt>On a machine that ran rhumb join</dt><dd><code>cat ~/.local/state/rhumb/member/admin.token</code></dd></div>
        <div><dt>With the Debian package</dt><dd><code>sudo cat /var/lib/rhumb/admin.token</code> or <code>/var/lib/rhumb/member/admin.token</code></dd></div>
        <div><dt>For Kubernetes, where you ran rhumb init</dt><dd><code>cat fleet/keys/admin.token</code></dd></div>
        <div><dt>With your own configuration</dt><dd>The file of <code>admin.read_token_file</code> or <code>admin.token_file</code>, or else <code>~/.local/state/rhumb/admin-IP-PORT.token</code></dd></div>
      </dl>
    </form>
  );
}

// The director sends an overview every second. After this long without one, the page is marked as stale.
const maxAge = 4000;

/** Reports whether the feed's overview is too old to trust. It renders the caller again every second, so that ages advance. */
function useStaleness(feed: Feed): boolean {
  const [, setTicks] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTicks((ticks) => ticks + 1), 1000);
    return () => clearInterval(timer);
  }, [feed.received]);
  return feed.received !== undefined && (feed.status === "disconnected" || Date.now() - feed.received > maxAge);
}

function App() {
  const [session, setSession] = useState(0);
  const feed = useFeed(session);
  const isStale = useStaleness(feed);
  const { view, params } = useRoute();
  const { overview } = feed;
  const tabs = overview?.standalone ? standaloneTabs : fleetTabs;
  const isRegion = view === "region" && !overview?.standalone;
  const tab = [...tabs, runbookTab].find((x) => x.view === (isRegion ? "regions" : view)) ?? tabs[0]!;
  const View = isRegion ? RegionView : tab.component;
  const changeToken = (token: string | null) => {
    saveToken(token);
    setSession(session + 1);
  };

  const problems = problemsOf(overview?.attention ?? []);
  const title = `${isStale ? "(stale) " : problems[0] ? `(${problems.length}) ` : ""}${isRegion ? params.id : tab.title} · Rhumb`;
  useEffect(() => void (document.title = title), [title]);

  // A link within a view disappears when it is followed. Move the focus to the new view, as a page load would.
  const main = useRef<HTMLElement>(null);
  const place = `${view} ${params.id ?? ""} ${params.region ?? ""}`;
  const shown = useRef(place);
  useEffect(() => {
    if (shown.current === place) return;
    shown.current = place;
    scrollTo(0, 0);
    if (document.activeElement === document.body) main.current?.focus({ preventScroll: true });
  }, [place]);

  return (
    <>
      <header>
        <div class="masthead">
          <a class="brand" href={href("")}><img src="assets/icon.svg" alt="" width="22" height="22" />Rhumb</a>
          <span class="muted zone">{overview && (overview.standalone ? "Standalone gateway" : `${overview.zone} · director ${overview.director}`)}</span>
          <span role="status">{overview && (isStale ? <Badge label="Stale" tone="warning" /> : <Badge label="Live" tone="good" />)}</span>
          <ThemeSelect />
          {overview && savedToken() && <button onClick={() => changeToken(null)}>Sign out</button>}
        </div>
        {overview && (
          <nav aria-label="Views">
            {tabs.map((x) => (
              <a href={href(x.view)} aria-current={x === tab ? "page" : undefined}>
                {x.title}
                {x.view === "" && problems[0] && (
                  <span class={`alarm ${problems[0].severity}`} aria-label={plural(problems.length, "problem")} role="img">{problems.length}</span>
                )}
              </a>
            ))}
          </nav>
        )}
      </header>
      <main ref={main} tabIndex={-1}>
        {isStale && feed.received && (
          <div class="stale-notice">
            <Notice tone="warning">
              <strong>This data is stale.</strong> It arrived at {time(feed.received)}, {duration(Date.now() - feed.received)} ago.
              {" "}{feed.error && capitalize(feed.error)} Reconnecting…
            </Notice>
          </div>
        )}
        {overview && (
          <div class={isStale ? "view stale" : "view"}>
            <View overview={overview} params={params} eventVersion={`${feed.connection} ${overview.last_event}`} />
          </div>
        )}
        {feed.status === "unauthorized" && <SignIn onToken={changeToken} />}
        {!overview && feed.status !== "unauthorized" && <Heading title="Connecting…" lead={feed.error} />}
      </main>
      <footer>
        <a href="api/v1/openapi.json">OpenAPI</a>
        <a href="assets/licenses.txt">Licenses</a>
        <span class="muted">Times are in {timeZone()}</span>
      </footer>
    </>
  );
}

applyTheme();
prefersDark.addEventListener("change", applyTheme);
render(<App />, document.getElementById("app")!);
