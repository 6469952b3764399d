// A pasted schema: whether it may be the next version of a subject, why not, and its registration.
import { send, session } from "../../lib/api.js";
import { go } from "../../lib/route.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../../lib/ui.js";
import { Action, Card, Empty, Field, Notice, Problem, Text } from "../../parts/index.js";
import { Level } from "./level.js";
import { Source, TYPES, numbered } from "./source.js";

const VERDICTS = {
  new: ["good", "Valid: it would be the first version"],
  compatible: ["good", "Compatible: it may be the next version"],
  unchanged: ["info", "The subject has this schema already"],
  incompatible: ["bad", "Not compatible"],
  invalid: ["bad", "Not valid"],
};
const CONTEXT = 2; // lines around a problem
const drafts = new Map(); // by user and version: an editor vanishes when the person looks at another tab

/** A pasted request or response of a registry has the schema as a string. As a JSON Schema, it would permit everything. */
function unwrapped(text) {
  try {
    const { schema, schemaType: type = "AVRO", references, ...rest } = JSON.parse(text.trim());
    const isWrapper = typeof schema === "string" && Object.hasOwn(TYPES, type) && !("type" in rest || "$schema" in rest);
    const reference = ({ name, subject, version }) => ({ name, subject, version });
    return isWrapper ? { text: schema, type, references: (references ?? []).map(reference) } : { text };
  } catch {
    return { text };
  }
}

/** It begins with the version `from`, or empty, with the names of `subjects` as suggestions. */
export function Editor({ from, subjects }) {
  const { subject = "", type = "AVRO", text = "", references = [] } = from ?? {};
  const key = JSON.stringify([session.get().user, subject, from?.version]);
  const [draft, setDraft] = useState(drafts.get(key) ?? { subject, type, text, references });
  useLayoutEffect(() => void drafts.set(key, draft), [draft]);
  const [{ checked, result, error, isBusy }, setCheck] = useState({});
  const bind = (name) => ({ value: draft[name], onValue: (value) => setDraft((old) => ({ ...old, [name]: value })) });
  const isCurrent = checked === draft;
  const answer = useRef();
  useEffect(() => void (checked && answer.current.scrollIntoView({ block: "nearest" })), [checked]); // on a narrow screen

  async function check(event) {
    event.preventDefault();
    setCheck({ isBusy: true });
    const outcome = await send("POST", "schemas/check", draft).then((result) => ({ result }), (error) => ({ error }));
    setCheck({ checked: draft, ...outcome });
  }

  return html`
    <div class="columns">
      <${Card}>
        <form class="stack" onSubmit=${check}>
          ${!from && html`<${Field} label="Subject" required options=${subjects} ...${bind("subject")}
            pattern="\\S(.*\\S)?" title="No blank at the beginning or the end" hint="Serializers use TOPIC-value and TOPIC-key." />`}
          <${Field} label="Format" type="select" options=${Object.entries(TYPES)} ...${bind("type")} />
          <${Field} label="Schema" type="textarea" rows="18" wrap="off" required value=${draft.text}
            onValue=${(text) => setDraft((old) => ({ ...old, ...unwrapped(text) }))} />
          <${References} ...${bind("references")} />
          <div class="row end"><button class="primary" aria-busy=${!!isBusy}>Check</button></div>
        </form>
      <//>
      <${Card} title="Result">
        <div class="stack" aria-live="polite" ref=${answer}>
          ${!isCurrent ? html`<${Empty} title="Not checked yet">Paste or edit a schema. A check changes nothing.<//>`
          : error ? html`<${Problem} error=${error} />`
          : html`<${Verdict} draft=${draft} onRegistered=${() => drafts.delete(key)} ...${result} />`}
        </div>
      <//>
    </div>
  `;
}

function References({ value, onValue }) {
  const row = (one, index) => {
    const bind = (name) => ({ value: one[name], onValue: (text) => onValue(value.with(index, { ...one, [name]: text })) });
    return html`<div class="reference" role="group" aria-label=${`Reference ${index + 1}`}>
      <${Field} label="Type or file" required ...${bind("name")} />
      <${Field} label="Its subject" required ...${bind("subject")} />
      <${Field} label="Its version" type="number" min="1" required ...${bind("version")} />
      <button type="button" onClick=${() => onValue(value.toSpliced(index, 1))}>Remove</button>
    </div>`;
  };
  const add = () => onValue([...value, { name: "", subject: "", version: 1 }]);
  return html`${value.map(row)}<div><button type="button" class="small" onClick=${add}>Add a reference</button></div>`;
}

function Verdict({ draft, status, level, problems, onRegistered }) {
  const [tone, title] = VERDICTS[status];
  const lines = numbered(draft.text);
  const around = (line) =>
    lines.slice(Math.max(0, line - 1 - CONTEXT), line + CONTEXT)
      .map((one) => ({ ...one, tone: one.numbers[0] === line && "bad" }));
  const problem = ({ text, line }, index) => html`
    <p>${line && html`<strong>Line ${line}: </strong>`}<${Text}>${text}<//></p>
    ${line && html`<${Source} label=${`Lines of problem ${index + 1}`} lines=${around(line)} />`}
  `;
  async function register() {
    const made = await send("POST", "schemas", draft);
    go("schema", { subject: made.subject, version: made.version });
    onRegistered();
    return made;
  }
  return html`
    <${Notice} tone=${tone} title=${title} />
    ${status.endsWith("compatible") && html`<${Level} level=${level} />`}
    ${problems.map(problem)}
    ${tone === "good" &&
    html`<div><${Action} kind="primary" label="Register" title=${`Register a version of ${draft.subject}`} run=${register}
      done=${({ version, id }) => `Version ${version} has the id ${id}`}>
      Producers that use the latest version of the subject will write with this one.
    <//></div>`}
  `;
}
