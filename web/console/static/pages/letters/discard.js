import { some } from "../../lib/format.js";
import { html } from "../../lib/ui.js";
import { Action, Notice } from "../../parts/index.js";
import { startJob, useJob } from "../records/job.js";
import { whole } from "../records/reading.js";

export function DiscardLetters({ selection, disabled, onStart, ...button }) {
  const name = `letters ${selection.topic}`;
  const preview = () => whole("letters/read", { ...selection, count: 0 }, () => {});
  const shown = ({ count }) => html`<${Notice} tone="warn" title=${`${some(count, "dead-letter record")} will be discarded`} />`;
  const run = (_values, { until, pin }) =>
    startJob(name, {
      title: "Discarding dead-letter records",
      path: "letters/discard",
      body: { ...selection, until, pin },
      read: ({ share, count }) => ({ share, text: `${some(count, "dead-letter record")} discarded` }),
      ifStopped: "Start it again to discard the rest.",
    }).then(onStart);
  return html`
    <${Action} ...${button} title="Discard dead-letter records" confirm="Discard" disabled=${useJob(name)?.isRunning || disabled}
      ...${{ preview, shown, run }} done="Discarding has begun">
      A discarded record is no longer listed or replayed. It stays in its topic for now.
    <//>
  `;
}
