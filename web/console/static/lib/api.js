// The JSON API. Each function rejects with an ApiError. Paths are relative, so a proxy may serve the console under a prefix.
import { query } from "./route.js";
import { shared, useEffect, useState } from "./ui.js";

const TIMEOUT_MS = 60_000;
const RETRY_MS = 3_000;
const LASTING = ["invalid", "login", "not permitted", "not found", "unsupported"]; // older data is not shown beside these

export const session = shared(null);
const changes = shared(0);

export class ApiError extends Error {
  constructor({ kind, message, details = [] }) {
    super(message);
    Object.assign(this, { kind, details });
    if (kind === "login" && session.get()?.user) session.set({ ...session.get(), user: null, needs_login: true });
  }
}

const disconnected = () => new ApiError({ kind: "disconnected", message: "the console does not respond" });

async function request(method, path, { params, body, signal }) {
  const content = body === undefined ? {} : { body: JSON.stringify(body), headers: { "Content-Type": "application/json" } };
  const response = await fetch(url(path, params), { method, signal, ...content }).catch(() => Promise.reject(disconnected()));
  if (response.ok) return response;
  const failure = await response.json().catch(() => null);
  throw new ApiError(failure?.error ?? { kind: "disconnected", message: `the console responds with status ${response.status}` });
}

async function result(method, path, { signal, ...options }) {
  const signals = [AbortSignal.timeout(TIMEOUT_MS), ...(signal ? [signal] : [])];
  const response = await request(method, path, { ...options, signal: AbortSignal.any(signals) });
  return response.status === 204 ? null : response.json().catch(() => Promise.reject(disconnected()));
}

/** The address of a route, such as url("topic", { name }): for a download. */
export const url = (path, params) => `api/${path}${query(params)}`;
export const get = (path, params, signal) => result("GET", path, { params, signal });
export const send = (method, path, body, params) =>
  result(method, path, { body, params }).catch((error) => {
    if (error.kind === "disconnected") error.details = ["If this was a change, it may have taken effect."];
    throw error;
  });

/** POST a body, and call `onItem` with each line of the response. It resolves at the end, and when `signal` aborts it. */
export async function stream(path, body, onItem, signal) {
  try {
    const reader = (await request("POST", path, { body, signal })).body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let piece; !(piece = await reader.read().catch(() => Promise.reject(disconnected()))).done; ) {
      const lines = (rest + piece.value).split("\n");
      rest = lines.pop();
      for (const item of lines.map((line) => JSON.parse(line))) {
        if (item.error?.kind) throw new ApiError(item.error);
        onItem(item);
      }
    }
  } catch (error) {
    if (!signal?.aborted) throw error;
  }
}

/** POST a body, and save the response as a file when it is complete. A link could not show a refusal. */
export async function download(path, body, name) {
  const response = await request("POST", path, { body });
  const broken = () => new ApiError({ kind: "unavailable", message: "the download broke off, and no file was saved" });
  const href = URL.createObjectURL(await response.blob().catch(() => Promise.reject(broken())));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), TIMEOUT_MS);
}

/** Let each `useData` read again now. */
export const reloadAll = () => changes.set(changes.get() + 1);

/**
 * { data, error } of a route, read every `everyMs` (0: once) while the tab is visible. Both are undefined at first, and if
 * `path` is null. After an error that may pass, the last data stays. With `keep`, it also stays while new `params` load.
 */
export function useData(path, params, { everyMs = 3_000, keep = false } = {}) {
  const key = path && url(path, params);
  const [state, setState] = useState({});
  const change = changes.use();
  useEffect(() => {
    if (!key) return undefined;
    const ended = new AbortController();
    let timer;
    async function read() {
      if (document.hidden) return document.addEventListener("visibilitychange", read, { once: true, signal: ended.signal });
      let pauseMs = everyMs;
      try {
        const data = await get(path, params, ended.signal);
        if (!ended.signal.aborted) setState({ key, data });
      } catch (error) {
        if (ended.signal.aborted) return;
        const lasts = LASTING.includes(error.kind);
        setState((old) => ({ key, error, data: old.key === key && !lasts ? old.data : undefined }));
        if (!lasts) pauseMs = Math.min(everyMs || RETRY_MS, RETRY_MS);
        else if (everyMs) pauseMs = Math.max(everyMs, error.kind === "not found" ? 0 : 30_000); // a node audits each refusal
      }
      if (pauseMs && !ended.signal.aborted) timer = setTimeout(read, pauseMs);
    }
    read();
    return () => {
      ended.abort();
      clearTimeout(timer);
    };
  }, [key, everyMs, change]);
  return state.key === key || keep ? state : {};
}
