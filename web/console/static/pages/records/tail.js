// New records as they arrive, the newest first.
import { ApiError, stream } from "../../lib/api.js";
import { count, some } from "../../lib/format.js";
import { html, useState } from "../../lib/ui.js";
import { Badge, Card, Empty, Problem } from "../../parts/index.js";
import { RecordList } from "./list.js";
import { Notes, useWork } from "./reading.js";
import { Selection, columnsOf, filterOf, hasFilter, sourceOf } from "./selection.js";

const KEPT_MAX = 500;

export function Tail({ params, logs }) {
  const request = { ...sourceOf(params), ...filterOf(params), columns: columnsOf(params) };
  const [round, setRound] = useState(0);
  const again = () => setRound(round + 1);
  const { data, error, isRunning, stop } = useWork(JSON.stringify([request, round]), async (update, signal) => {
    const add = (line) =>
      update((old) => ({ ...line, records: [...line.records.toReversed(), ...(old?.records ?? [])].slice(0, KEPT_MAX) }));
    await stream("records/tail", request, add, signal);
    throw new ApiError({ kind: "disconnected", message: "the tail has ended" });
  });
  const empty = isRunning && html`
    <${Empty} title="Waiting for records">Those that arrive from now on${hasFilter(params) && " and match"} appear here.<//>
  `;
  return html`
    <${Card}><div class="stack">
      <${Selection} params=${params} logs=${logs} submit=${isRunning ? "Apply" : "Start again"} isFiltered onSame=${again}>
        ${isRunning && html`<button type="button" onClick=${stop}>Stop</button>`}
      <//>
      ${error && html`<${Problem} error=${error} />`}
      ${data &&
      html`<${Notes} notes=${isRunning && data.problem ? [data.problem, ...data.notes] : data.notes} />
        <div class="row">
          ${!isRunning ? html`<${Badge}>stopped<//>`
          : data.problem ? html`<${Badge} tone="warn dot">interrupted<//>`
          : html`<${Badge} tone="good dot">live<//>`}
          <span class="muted">
            ${some(data.read, "record")} read. The page keeps the last ${KEPT_MAX}.
            ${data.skipped !== "0" && ` ${count(data.skipped)} came too fast and were left out.`}
          </span>
        </div>
        <${RecordList} records=${data.records} empty=${empty} fields=${request.columns} />`}
    </div><//>
  `;
}
