// Export and replay: both take a range of the records, with the filter of the search or the tail.
import { download, send, useData } from "../../lib/api.js";
import { count, some } from "../../lib/format.js";
import { html } from "../../lib/ui.js";
import { Action, Field, Notice, Table, Text } from "../../parts/index.js";
import { startJob, useJob } from "./job.js";
import { contentColumns, placeOf } from "./list.js";
import { Notes } from "./reading.js";
import { POSITIONS, PartitionField, directionOf, filterOf, hasFilter, position, sourceOf } from "./selection.js";

const FORMATS = [["jsonl", "JSON lines"], ["csv", "CSV"]];
const HINTS = {
  jsonl: "The stored bytes, as quorumlog produce --input json reads them.",
  csv: "Decoded, for a spreadsheet. An apostrophe stands before a cell that it would take for a formula or a number.",
};
const SEPARATORS = [[",", "Comma"], [";", "Semicolon"]];

/** The separator that a spreadsheet in the browser's region expects. With another one, it would split values into formulas. */
function localSeparator() {
  const hasDecimalComma = (1.5).toLocaleString(navigator.language, { numberingSystem: "latn" }).includes(",");
  return hasDecimalComma || ["CH", "LI"].includes(new Intl.Locale(navigator.language).region) ? ";" : ",";
}

const isFiltered = (params) => ["search", "tail"].includes(params.tab) && hasFilter(params);

/** The range that the page shows. Backwards, it ends at the position, and includes the record at an offset. */
function initialOf(params) {
  const from = (params.from ?? params.offset ?? "").trim();
  const end = /^\d+$/.test(from) ? String(BigInt(from) + 1n) : from;
  const range = directionOf(params).is_backward ? { start: "", end } : { start: from, end: "" };
  return { partition: params.partition, ...range, isFiltered: isFiltered(params) };
}

const pinned = ({ since, until, pin }) => ({ since, until, pin });

function rangeOf(params, { partition, start, end, isFiltered }) {
  const filter = isFiltered && filterOf(params);
  return { ...sourceOf({ ...params, partition }), ...filter, start: position(start), end: position(end) };
}

const rangeFields = ({ params, logs }, bind) => html`
  <div class="row fields">
    <${PartitionField} count=${logs.partitions} ...${bind("partition")} />
    <div class="grows"><${Field} label="From" placeholder="The start" ...${bind("start")} /></div>
    <div class="grows"><${Field} label="Until before" placeholder="The end" ...${bind("end")} /></div>
    <small class="muted whole">${POSITIONS}</small>
  </div>
  ${isFiltered(params) &&
  html`<${Field} label="Only the records that match" type="checkbox" ...${bind("isFiltered")}
    hint=${html`<${Text}>${[params.text, params.path].filter(Boolean).join(" and ")}<//>`} />`}
`;

function counted({ matches, done, total, first, notes }) {
  const most = String(BigInt(matches) + BigInt(total) - BigInt(done));
  const columns = [{ title: "The first", cell: (one) => html`<span class="mono">${placeOf(one)}</span>` }, ...contentColumns()];
  return html`
    <${Notice} title=${done === total ? some(matches, "record") : `Between ${count(matches)} and ${some(most, "record")}`}>
      ${done !== total && `The preview has read ${count(done)} of ${some(total, "offset")}.`}
    <//>
    <${Notes} notes=${notes} />
    ${first.length > 0 &&
    html`<div class="records"><${Table} label="the first records" columns=${columns} rows=${first} /></div>`}
  `;
}

export function Export(props) {
  const form = (bind, { format }) => html`
    ${rangeFields(props, bind)}
    <${Field} label="Format" type="select" options=${FORMATS} hint=${HINTS[format]} ...${bind("format")} />
    ${format === "csv" &&
    html`<${Field} label="Separator" type="select" options=${SEPARATORS} ...${bind("separator")}
      hint="The one that your spreadsheet uses when it saves CSV." />`}
  `;
  const run = ({ format, separator, ...values }, found) => {
    const body = { ...rangeOf(props.params, values), ...pinned(found), format, separator };
    return download("records/export", body, `${props.params.topic}.${format}`);
  };
  return html`<${Action} harmless wide label="Export" title=${`Export records of ${props.params.topic}`} confirm="Download"
    initial=${{ ...initialOf(props.params), format: "jsonl", separator: localSeparator() }} form=${form} shown=${counted} run=${run}
    preview=${(values) => send("POST", "records/count", rangeOf(props.params, values))}
    needs="topic:read" done="The export is complete" />`;
}

function Target(field) {
  const { data = [] } = useData("records/topics", {}, { everyMs: 0 });
  return html`<${Field} label="To the topic" required options=${data.map((one) => one.name).sort()} ...${field} />`;
}

export function Replay(props) {
  const { params } = props;
  const name = `records ${params.topic}`;
  const form = (bind) => html`
    <${Target} ...${bind("target")} />
    ${rangeFields(props, bind)}
    <${Field} label="Keep the times of the records" type="checkbox" ...${bind("keeps_times")}
      hint="The target's retention may delete records with old times at once." />
  `;
  const run = ({ target, keeps_times, ...values }, found) =>
    startJob(name, {
      title: `Replay into ${target}`,
      path: "records/replay",
      body: { ...rangeOf(params, values), ...pinned(found), target, keeps_times },
      read: ({ stored, done, total }) => ({ share: Number(done) / Number(total), text: `${some(stored, "record")} stored` }),
      ifStopped: "At least this number of records stays in the target. Another replay would send them again.",
    });
  return html`
    <${Action} wide label="Replay" title=${`Replay records of ${params.topic}`} disabled=${useJob(name)?.isRunning}
      initial=${{ ...initialOf(params), target: "", keeps_times: false }} form=${form} shown=${counted} run=${run}
      preview=${(values) => send("POST", "records/count", { ...rangeOf(params, values), target: values.target })}
      needs="topic:read" done="The replay has begun">
      Keys, values and headers are sent byte for byte. Each group that reads the target receives them.
    <//>
  `;
}
