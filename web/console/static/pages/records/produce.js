import { send } from "../../lib/api.js";
import { go } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Action, Field, Notice } from "../../parts/index.js";
import { placeOf } from "./list.js";
import { PartitionField } from "./selection.js";

const FORMS = [["text", "Text"], ["hex", "Hexadecimal"], ["base64", "Base64"]];
const INITIAL = { key: "", key_form: "text", value: "", value_form: "text", headers: "", has_schema: false };

/** NAME=VALUE, or NAME: VALUE as in HTTP. A name before an equals sign can have a colon without a blank. */
function headerOf(line) {
  const [, name = line, value = null] = line.match(/^(.*?)(?:=|: +)(.*)$/) ?? line.match(/^(.*?):(.*)$/) ?? [];
  return { name, value };
}

export function Produce({ params: { topic, partition, tab }, logs }) {
  function run({ key, key_form, value, value_form, headers, has_schema, partition }) {
    const isTombstone = value_form === "tombstone";
    return send("POST", "records", {
      ...{ topic, partition: partition || null, has_schema, key: key || null, key_form },
      ...{ value: isTombstone ? null : value, value_form: isTombstone ? "text" : value_form },
      headers: headers.split("\n").filter((line) => line.trim()).map(headerOf),
    });
  }
  function done({ places, notes }) {
    if (tab !== "tail") go("records", { topic, partition: places[0].partition, offset: places[0].offset, order: "newest" });
    return [`Stored at ${places.map(placeOf).join(", ")}`, ...notes].join("; ");
  }
  const form = (bind, { value_form }) => {
    const isTombstone = value_form === "tombstone";
    return html`
      <div class="row fields">
        <div class="grows"><${Field} label="Key" placeholder="No key" required=${isTombstone} ...${bind("key")} /></div>
        <${Field} label="The key is" type="select" options=${FORMS} ...${bind("key_form")} />
      </div>
      ${isTombstone ? html`<${Notice} tone="warn">In a compacted topic, a tombstone deletes all records with this key.<//>`
      : html`<${Field} label="Value" type="textarea" ...${bind("value")} />`}
      <div class="row fields">
        <${Field} label="The value is" type="select" options=${[...FORMS, ["tombstone", "A tombstone"]]}
          ...${bind("value_form")} />
        <${PartitionField} count=${logs.partitions} all="By the key" ...${bind("partition")} />
      </div>
      <${Field} label="Encode with the topic's schema" type="checkbox" ...${bind("has_schema")}
        hint="The value is JSON. The latest versions of the subjects TOPIC-value and TOPIC-key apply." />
      <${Field} label="Headers" type="textarea" rows="2" placeholder="NAME=VALUE or NAME: VALUE, one on each line" ...${bind("headers")} />
    `;
  };
  return html`<${Action} label="Produce" title=${`Send a record to ${topic}`} confirm="Send" kind="primary"
    needs="topic:write" initial=${{ ...INITIAL, partition }} ...${{ form, run, done }} />`;
}
