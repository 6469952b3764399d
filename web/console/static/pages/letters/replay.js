import { some } from "../../lib/format.js";
import { html } from "../../lib/ui.js";
import { Action, Field, Notice, Text } from "../../parts/index.js";
import { startJob, useJob } from "../records/job.js";
import { whole } from "../records/reading.js";

const TARGETS = [["group", "The group that has failed"], ["source", "The topic of the record"]];
const HINTS = {
  group: "No other group receives the record. For queues, share groups, subscriptions and quorumlog.clients.retries.",
  source: "All groups that read this topic receive the record again.",
};

export function ReplayLetters({ selection, disabled, onStart, ...button }) {
  const name = `letters ${selection.topic}`;
  const body = ({ to }) => ({ ...selection, is_to_source: to === "source" });
  const form = (bind, { to }) =>
    html`<${Field} label="Send to" type="select" options=${TARGETS} hint=${HINTS[to]} ...${bind("to")} />`;
  const item = ({ topic, group, count }) =>
    html`<li>${some(count, "dead-letter record")} to ${group && "group "}<code><${Text}>${group ?? topic}<//></code></li>`;
  const shown = ({ targets, redeliveries, refusal }) => html`
    <${Notice} title=${targets.length || redeliveries.length ? "This will be replayed" : "No record remains"}>
      <ul>${[...redeliveries, ...targets].map(item)}</ul>
    <//>
    ${refusal && html`<${Notice} tone="warn" title="This will be left out"><${Text}>${refusal}<//><//>`}
  `;
  const run = (values, { until, pin }) =>
    startJob(name, {
      title: "Replay of dead-letter records",
      path: "letters/replay",
      body: { ...body(values), until, pin },
      read: ({ share, count }) => ({ share, text: `${some(count, "dead-letter record")} replayed` }),
      ifStopped: "Start it again: no record is replayed twice.",
    }).then(onStart);
  return html`
    <${Action} ...${button} title="Replay dead-letter records" confirm="Replay" disabled=${useJob(name)?.isRunning || disabled}
      initial=${{ to: "group" }} preview=${(values) => whole("letters/preview", body(values), () => {})}
      ...${{ form, shown, run }} done="The replay has begun">
      Each record is replayed once, also if the replay is interrupted and started again.
    <//>
  `;
}
