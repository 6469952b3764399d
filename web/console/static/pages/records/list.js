// Records as rows.
import { ZONE, bytes, ends, time } from "../../lib/format.js";
import { here } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Badge, Table, Text } from "../../parts/index.js";
import { readable } from "./json.js";

const CONTEXT = 20; // characters
const KEY_DIGITS = 32; // of a binary key: a UUID, or a Long with its window

export const placeOf = ({ partition, offset }) => `${partition}:${offset}`;

/** With its milliseconds. */
export function exactTime(ms) {
  if (ms.startsWith("-")) return "none";
  return time(ms) === ms ? ms : `${time(ms)}.${ms.padStart(3, "0").slice(-3)}`;
}

/** From shortly before the text that a search has wanted. */
function highlighted(text, wanted) {
  const found = wanted && new RegExp(wanted.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&"), "iu").exec(text);
  if (!found) return html`<${Text}>${text}<//>`;
  const before = [...text.slice(0, found.index)];
  const shown = before.length > 2 * CONTEXT ? ["…", ...before.slice(-CONTEXT)] : before;
  return html`
    <${Text}>${shown}<//><mark><${Text}>${found[0]}<//></mark><${Text}>${text.slice(found.index + found[0].length)}<//>
  `;
}

/** A key or a value on one line. What is not its own text stands in a badge. */
export function Brief({ content, missing, wanted }) {
  if (!content) return html`<${Badge} tone=${missing === "tombstone" && "warn"}>${missing}<//>`;
  if (!content.size) return html`<${Badge}>empty<//>`;
  const { form, schema_id, is_cut, size, text, problem } = content;
  const isJson = form === "json" || (is_cut && /^\s*[{[]/.test(text));
  return html`
    ${form === "hex" && !problem && html`<${Badge}>binary<//> `}
    ${problem && html`<span title=${problem}><${Badge} tone="warn">not decoded<//></span> `}
    ${schema_id !== null && html`<${Badge} tone="info">schema ${schema_id}<//> `}
    ${is_cut && html`<${Badge}>${bytes(size)}<//> `}
    <span class="mono">${highlighted(isJson ? readable(text) : text, wanted)}${is_cut && "…"}</span>
  `;
}

export function briefKey({ key }) {
  const content = key?.form === "hex" ? { ...key, text: ends(key.text.replaceAll(" ", ""), KEY_DIGITS) } : key;
  return html`<div class="brief key" data-form=${key?.form}><${Brief} content=${content} missing="no key" /></div>`;
}

export function contentColumns(wanted) {
  const cell = ({ value }) =>
    html`<div class="brief value"><${Brief} content=${value} missing="tombstone" wanted=${wanted} /></div>`;
  return [{ title: "Key", cell: briefKey }, { title: "Value", cell }];
}

function fieldColumn(title, index) {
  function cell({ fields: { [index]: field } }) {
    if (!field) return html`<span class="muted">–</span>`;
    return html`<div class="brief key mono"><${Text}>${readable(field.text)}<//>${field.is_cut && "…"}</div>`;
  }
  return { title, cell };
}

/** `fields` are the titles of further columns. `marked` is the place of a record to which a link has led. */
export function RecordList({ records, empty, marked, wanted, fields = [] }) {
  const link = (one) => html`
    <a class="mono" href=${here({ open: placeOf(one) })} aria-current=${placeOf(one) === marked && "true"}>${placeOf(one)}</a>
  `;
  const headers = ({ header_count }) => (header_count === null ? html`<${Badge} tone="warn">unreadable<//>` : header_count || "");
  const columns = [
    { title: "Partition:offset", cell: link },
    { title: `Time (${ZONE})`, cell: (one) => html`<span class="muted number">${exactTime(one.time_ms)}</span>` },
    ...contentColumns(wanted).toSpliced(1, 0, ...fields.map(fieldColumn)),
    records.some((one) => one.header_count !== 0) && { title: "Headers", number: true, cell: headers },
  ];
  return html`
    <div class="records timed"><${Table} label="records" rows=${records} rowKey=${placeOf} ...${{ columns, empty }} /></div>
  `;
}
