// Access to the director's admin API. URLs are relative, so the page also works behind a proxy that adds a path prefix.
import { createParser } from "eventsource-parser";
import { useEffect, useState } from "preact/hooks";
import { condense } from "./condense";
import type { Overview } from "./schema";

// The token is kept per browser tab, and is forgotten when the tab closes.
const tokenKey = "rhumb-token";
export const savedToken = (): string | null => sessionStorage.getItem(tokenKey);

export function saveToken(token: string | null): void {
  if (token === null) sessionStorage.removeItem(tokenKey);
  else sessionStorage.setItem(tokenKey, token);
}

// The link that rhumb serve prints ends in #/?token=TOKEN. Browsers never send a fragment, and the token is removed from it at once.
const [, linkedView, linkedToken] = /^(#\/[^?]*)\?token=([^&]+)$/.exec(location.hash) ?? [];
if (linkedToken) {
  saveToken(decodeURIComponent(linkedToken));
  history.replaceState(null, "", linkedView);
}

class StatusError extends Error {
  constructor(readonly status: number, message: string) {
    super(message);
  }
}

export const messageOf = (error: unknown): string =>
  error instanceof StatusError ? error.message : "Rhumb did not respond.";

async function request(path: string, init: RequestInit): Promise<Response> {
  const headers = new Headers(init.headers);
  const token = savedToken();
  if (token) headers.set("Authorization", `Bearer ${token}`);
  const response = await fetch(`api/v1/${path}`, { ...init, headers });
  if (response.ok) return response;
  const isJSON = response.headers.get("Content-Type") === "application/json";
  const message = isJSON ? ((await response.json()) as { error: string }).error : await response.text();
  throw new StatusError(response.status, message);
}

const requestTimeout = 15_000;

export async function post(path: string, body: unknown): Promise<void> {
  await request(path, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(requestTimeout),
  });
}

/** Returns path with the non-empty parameters as its query string. */
export function withQuery(path: string, params: Record<string, string>): string {
  const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value !== "")).toString();
  return query ? `${path}?${query}` : path;
}

/** The latest response for a path. If a refresh fails, data keeps the previous response and error is set too. */
export interface Resource<T> {
  data?: T;
  error?: string;
}

/**
 * Reads a path, and reads it again every refresh.every milliseconds and whenever refresh.on changes.
 * A null path reads nothing.
 */
export function useResource<T>(path: string | null, refresh: { every?: number; on?: unknown; id?: string }): Resource<T> {
  const id = refresh.id ?? path; // the data stays while the path changes under one ID
  const [state, setState] = useState<Resource<T> & { id?: string | null }>({});
  useEffect(() => {
    if (path === null) return;
    const abort = new AbortController();
    let timer: number | undefined;
    const schedule = (delay: number) => {
      timer = window.setTimeout(() => (document.hidden ? schedule(1000) : void load()), delay);
    };
    const load = async () => {
      let delay = refresh.every;
      try {
        const signal = AbortSignal.any([abort.signal, AbortSignal.timeout(requestTimeout)]);
        const data = (await (await request(path, { signal })).json()) as T;
        if (!abort.signal.aborted) setState({ id, data });
      } catch (error) {
        if (abort.signal.aborted) return;
        // A rejection replaces the previous response. A connection failure keeps it, and is retried.
        const isRejected = error instanceof StatusError && error.status < 500;
        setState((old) => ({ id, data: old.id === id && !isRejected ? old.data : undefined, error: messageOf(error) }));
        if (!isRejected) delay = 2000;
      }
      if (delay && !abort.signal.aborted) schedule(delay);
    };
    void load();
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [id, path, refresh.every, refresh.on]);
  return state.id === id ? state : {};
}

export interface Feed {
  overview?: Overview;
  /** When the overview arrived, by the browser's clock. */
  received?: number;
  /** Counts the connections. Event IDs restart with the director, so they are comparable only within one. */
  connection: number;
  status: "connecting" | "live" | "disconnected" | "unauthorized";
  error?: string;
}

// The director sends an event every second. A connection that is silent for this long is treated as broken.
const maxSilence = 6000;
const retryDelay = 1000;

/** Reads the event stream until it ends or fails. It uses fetch because EventSource cannot send a token. */
async function readStream(stop: AbortSignal, onOverview: (overview: Overview) => void): Promise<void> {
  const silence = new AbortController();
  let watchdog = window.setTimeout(() => silence.abort(), maxSilence);
  const parser = createParser({
    onEvent({ event, data }) {
      if (event === "overview") onOverview(condense(JSON.parse(data) as Overview));
    },
  });
  try {
    const response = await request("stream", { signal: AbortSignal.any([stop, silence.signal]) });
    const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      clearTimeout(watchdog);
      watchdog = window.setTimeout(() => silence.abort(), maxSilence);
      parser.feed(chunk.value);
    }
  } finally {
    clearTimeout(watchdog);
    silence.abort();
  }
}

/** Follows the director's overview, and reconnects after any failure. A change of session forces a new connection. */
export function useFeed(session: number): Feed {
  const [feed, setFeed] = useState<Feed>({ status: "connecting", connection: 0 });
  const isVisible = useVisibility();
  useEffect(() => {
    // Browsers allow only six connections per server, so tabs in the background must give theirs up.
    if (!isVisible) return;
    const stop = new AbortController();
    let timer: number | undefined;
    const connect = async () => {
      let failure: unknown;
      let increment = 1;
      try {
        await readStream(stop.signal, (overview) => {
          const added = increment;
          increment = 0;
          setFeed((old) => ({ overview, received: Date.now(), connection: old.connection + added, status: "live" }));
        });
      } catch (error) {
        failure = error;
      }
      if (stop.signal.aborted) return;
      if (failure instanceof StatusError && failure.status === 401) {
        setFeed((old) => ({ status: "unauthorized", connection: old.connection }));
        return;
      }
      setFeed((old) => ({ ...old, status: "disconnected", error: messageOf(failure) }));
      timer = window.setTimeout(() => void connect(), retryDelay);
    };
    void connect();
    return () => {
      stop.abort();
      clearTimeout(timer);
      setFeed((old) => ({ ...old, status: "connecting" }));
    };
  }, [session, isVisible]);
  return feed;
}

function useVisibility(): boolean {
  const [isVisible, setVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = () => setVisible(!document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return isVisible;
}
