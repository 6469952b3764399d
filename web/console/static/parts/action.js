// Each change goes one way: button -> form -> preview -> confirmation -> notification.
import { reloadAll, session } from "../lib/api.js";
import { useMay } from "../lib/permissions.js";
import { classes, html, shared, useEffect, useId, useLayoutEffect, useRef, useState } from "../lib/ui.js";
import { Dependents, readDependents } from "./dependents.js";
import { Field } from "./field.js";
import { Problem } from "./states.js";
import { Text } from "./text.js";

const NOTIFIED_MS = 6_000;
const notification = shared("");
let timer;

export function notify(text) {
  notification.set(text);
  clearTimeout(timer);
  timer = setTimeout(() => notification.set(""), NOTIFIED_MS);
}

export function Notification() {
  const text = notification.use();
  return html`<div class="notification" role="status">${text && html`<p><${Text}>${text}<//></p>`}</div>`;
}

/** A modal dialog, open while it is rendered. */
export function Dialog({ title, wide, onClose, children }) {
  const element = useRef();
  const id = useId();
  // A plain effect runs after the next frame. Keys that were pressed meanwhile would go to the page behind the dialog.
  useLayoutEffect(() => {
    const opener = document.activeElement;
    element.current.showModal();
    return () => setTimeout(() => opener.focus());
  }, []);
  return html`
    <dialog ref=${element} class=${wide && "wide"} aria-labelledby=${id} onClose=${onClose}>
      <h2 id=${id}><${Text}>${title}<//></h2>
      ${children}
    </dialog>
  `;
}

/**
 * A button that opens a dialog. It is absent in read-only mode, unless it is `harmless`.
 *
 *   label, title, confirm   texts of the button, the dialog and the button that confirms
 *   kind, small, wide       "primary" or "danger"; for a row of a table; for a large preview
 *   needs                   the permissions without which it is absent, such as "topic:delete"
 *   children                what the person should know
 *   initial, form           values, and (bind, values, set) => fields, as in <${Field} label="Name" ...${bind("name")} />
 *   preview, shown          async (values) => result, and (result, values) => its picture. A change of a value discards it.
 *   removal                 (values, preview's result) => what goes, if anything. The preview names what depends on it.
 *   typed                   a name that the person must type
 *   run, done               async (values, preview's result) => result, and a text or (result, values) => text
 */
export function Action({ label, kind, small, disabled, harmless, needs, ...dialog }) {
  const [isOpen, setOpen] = useState(false);
  const may = useMay();
  if (!may(needs) || (session.get().is_read_only && !harmless)) return null;
  const title = dialog.title ?? label;
  return html`
    <button type="button" class=${classes(kind, small && "small")} disabled=${disabled} onClick=${() => setOpen(true)}>
      ${label}
    </button>
    ${isOpen &&
    html`<${Dialog} title=${title} wide=${dialog.wide} onClose=${() => setOpen(false)}>
      <${Steps} confirm=${label} kind=${kind} ...${dialog} close=${() => setOpen(false)} />
    <//>`}
  `;
}

function Steps({ initial = {}, form, preview, shown, removal, typed, confirm, kind, run, done, close, children }) {
  const [values, setValues] = useState(initial);
  const [answer, setAnswer] = useState("");
  const [previewed, setPreviewed] = useState({}); // the values, their result and its dependents
  const [{ isBusy, error }, setState] = useState({});
  const set = (changes) => setValues((old) => ({ ...old, ...changes }));
  const bind = (name) => ({ value: values[name], onValue: (value) => set({ [name]: value }) });
  const hasPreview = preview || removal;
  const isReady = !hasPreview || previewed.values === values;

  async function proceed(event) {
    event?.preventDefault();
    event?.stopPropagation();
    if (isBusy) return;
    setState({ isBusy: true });
    try {
      if (!isReady) {
        const result = await preview?.(values);
        const removed = removal?.(values, result);
        setPreviewed({ values, result, dependents: removed && (await readDependents(removed)) });
        setState({});
        return;
      }
      const result = await run(values, previewed.result).finally(reloadAll);
      notify(typeof done === "function" ? done(result, values) : (done ?? "Done"));
      close();
    } catch (error) {
      if (error.kind === "changed") {
        setPreviewed({});
        setAnswer("");
      }
      setState({ error });
    }
  }

  useEffect(() => void (hasPreview && !form && proceed()), []);
  const isBlocked = isReady && typed !== undefined && answer !== typed;
  return html`
    <form class="stack" onSubmit=${proceed}>
      ${children && html`<div>${children}</div>`}
      ${form?.(bind, values, set)}
      <div class="stack preview" aria-live="polite">
        ${preview && isReady && shown(previewed.result, values)}
        ${isReady && previewed.dependents && html`<${Dependents} ...${previewed.dependents} />`}
      </div>
      ${isReady && typed !== undefined &&
      html`<${Field} label=${html`Type <code><${Text}>${typed}<//></code> to confirm`} value=${answer} onValue=${setAnswer} />`}
      ${error && html`<${Problem} error=${error} />`}
      <div class="row end">
        <button type="button" onClick=${close}>${isBusy && isReady ? "Close" : "Cancel"}</button>
        <button key=${isReady} class=${isReady && kind === "danger" ? "danger solid" : "primary"} disabled=${isBlocked}
          aria-busy=${!!isBusy}>${isReady ? confirm : "Preview"}</button>
      </div>
    </form>
  `;
}
