// The dead-letter records of one topic, by their errors.
import { useData } from "../../lib/api.js";
import { count, some, time } from "../../lib/format.js";
import { go, here, href } from "../../lib/route.js";
import { html, useEffect, useState } from "../../lib/ui.js";
import { Bar, Card, Empty, Field, Page, Problem, Progress, Table, Text } from "../../parts/index.js";
import { Job, useJob } from "../records/job.js";
import { briefKey, placeOf } from "../records/list.js";
import { Notes, useWork, whole } from "../records/reading.js";
import { position } from "../records/selection.js";
import { DiscardLetters } from "./discard.js";
import { OpenLetter, Origin } from "./letter.js";
import { ReplayLetters } from "./replay.js";

const PAGE = 50;

const brief = (text) => html`<div class="brief value"><${Text}>${text}<//></div>`;

export function OfTopic({ topic, error = "", cause = "", group = "", from = "", skip: given, open }) {
  const skip = Math.max(0, Number.parseInt(given) || 0);
  const selection = { topic, error, cause, group, start: position(from) };
  const asked = JSON.stringify([selection, skip]);

  // The letters are read again when the topic has changed: after a pause that grows with the time of a reading.
  const offsets = useData("records/logs", { topic }).data?.count;
  const isReplaying = useJob(`letters ${topic}`)?.isRunning;
  const [round, setRound] = useState(0);
  const [share, setShare] = useState(0);
  const reading = useWork(asked + round, async (update, signal) => {
    const started = performance.now();
    const last = await whole("letters/read", { ...selection, skip, count: PAGE }, (line) => setShare(line.share), signal);
    update(() => ({ ...last, asked, offsets, dueAt: performance.now() + 10 * (performance.now() - started) }));
  }, { keep: true });
  const data = reading.data?.asked === asked ? reading.data : undefined;
  const isOld = data && !reading.isRunning && !reading.error && !isReplaying && data.offsets !== offsets;
  useEffect(() => {
    const timer = isOld && setTimeout(() => setRound(round + 1), isReplaying === false ? 0 : data.dueAt - performance.now());
    return () => clearTimeout(timer);
  }, [isOld, data]);

  const which = error || cause || group || from ? "these" : "all";
  const chosen = { selection, disabled: !data || data.count === "0" };
  const actions = html`
    <a class="button" href=${href("records", { topic })}>All records</a>
    <${DiscardLetters} label=${`Discard ${which}`} ...${chosen} />
    <${ReplayLetters} label=${`Replay ${which}`} kind="primary" ...${chosen} />
  `;
  const letter = data?.letters.find((one) => placeOf(one.record) === open);
  return html`
    <${Page} title=${topic} parent=${["Dead letters", href("letters")]} actions=${actions}>
      <${Job} name=${`letters ${topic}`} />
      <${Filter} key=${JSON.stringify([cause, group, from])} ...${{ topic, cause, group, from }}
        onSame=${() => setRound(round + 1)} />
      ${reading.error && html`<${Problem} error=${reading.error} isStale=${Boolean(data)} />`}
      ${!data && !reading.error && html`<${Progress} label="Reading" share=${share}>Reading the records…<//>`}
      ${data && html`<${Notes} notes=${data.notes} /><${Causes} causes=${data.causes} chosen=${error} />`}
      ${data?.causes.length > 0 && html`<${List} ...${{ data, skip, error }} />`}
      ${letter && html`<${OpenLetter} topic=${topic} letter=${letter} />`}
    <//>
  `;
}

function Filter({ topic, onSame, ...given }) {
  const [values, setValues] = useState(given);
  const bind = (name) => ({ value: values[name], onValue: (value) => setValues({ ...values, [name]: value }) });
  function apply(event) {
    event.preventDefault();
    const before = location.hash;
    go("letters", { topic, cause: values.cause || null, group: values.group || null, from: values.from || null });
    if (location.hash === before) onSame();
  }
  return html`
    <form class="row fields" onSubmit=${apply}>
      <div class="grows">
        <${Field} label="Error or message" type="search" placeholder="A regular expression" ...${bind("cause")} />
      </div>
      <${Field} label="Group" placeholder="Any" ...${bind("group")} />
      <${Field} label="Since" placeholder="2h, or 2025-01-31 12:00" ...${bind("from")} />
      <button>Apply</button>
    </form>
  `;
}

function Causes({ causes, chosen }) {
  const link = ({ error }) => html`
    <a class="brief" href=${here({ error, skip: null, open: null })} aria-current=${error === chosen && "true"}>
      <${Text}>${error}<//>
    </a>
  `;
  const bar = (one) => html`<div class="row"><${Bar} share=${one.count / causes[0].count} tone="bad" />${count(one.count)}</div>`;
  const times = (one) => html`<small class="muted">${time(one.first_ms)}<br />${time(one.last_ms)}</small>`;
  const columns = [
    { title: "Error", cell: link },
    { title: "Records", number: true, cell: bar },
    { title: "Last message", cell: (one) => brief(one.example) },
    { title: "First and last", cell: times },
  ];
  const empty = html`<${Empty} title="No dead-letter records">None has arrived, all were replayed or discarded, or the filter leaves none.<//>`;
  return html`
    <${Card} title="Errors" hint="Records that were replayed or discarded are not counted.">
      <div class="records causes">
        <${Table} label="errors" rows=${causes} rowKey=${(one) => one.error} ...${{ columns, empty }} />
      </div>
    <//>
  `;
}

function List({ data, skip, error }) {
  const link = ({ record }) => html`<a class="mono" href=${here({ open: placeOf(record) })}>${placeOf(record)}</a>`;
  const columns = [
    { title: "Partition:offset", cell: link },
    { title: "Time", cell: ({ record }) => html`<span class="muted">${time(record.time_ms)}</span>` },
    { title: "From", cell: (one) => html`<div class="brief key"><${Origin} ...${one} /></div>` },
    { title: "Key", cell: ({ record }) => briefKey(record) },
    { title: "Attempts", number: true, cell: (one) => count(one.attempts) },
    { title: "Cause", cell: (one) => brief(one.message ? `${one.error}: ${one.message}` : one.error) },
  ];
  const step = (label, to) => html`<a class="button small" href=${here({ skip: to || null, open: null })}>${label}</a>`;
  const actions = html`
    ${error && html`<a class="button small" href=${here({ error: null, skip: null })}>Show all errors</a>`}
    ${skip > 0 && step("Previous", Math.max(0, skip - PAGE))}${skip + PAGE < Number(data.count) && step("Next", skip + PAGE)}
  `;
  const hint = data.letters.length > 0 && `${count(skip + 1)} to ${count(skip + data.letters.length)}, the oldest first`;
  return html`
    <${Card} title=${some(data.count, "dead-letter record")} hint=${hint} actions=${actions}>
      <div class="records timed">
        <${Table} label="dead-letter records" rows=${data.letters} rowKey=${(one) => placeOf(one.record)} columns=${columns} />
      </div>
    <//>
  `;
}
