// What the user may do with the cluster, and with the topic or the group of the present page.
import { useData } from "./api.js";
import { shared, useEffect } from "./ui.js";

const lacking = shared([]);

/** The frame reads the permissions once for all components. Until they are known, everything is offered. */
export function useReadPermissions({ page, params }) {
  const topic = (page === "topic" ? params.name : params.topic) || null;
  const group = (page === "group" && params.name) || null;
  const { data } = useData("permissions/lacking", { topic, group }, { everyMs: 30_000 });
  useEffect(() => lacking.set(data ?? lacking.get().filter((one) => one.startsWith("cluster:"))), [data]);
  useEffect(() => () => lacking.set([]), []);
}

/** Returns `may`, which takes permissions with blanks between them, as in may("cluster:alter cluster:alter-configs"). */
export function useMay() {
  const denied = lacking.use();
  return (needed = "") => !needed.split(" ").some((one) => denied.includes(one));
}
