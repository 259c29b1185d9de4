// Lists refused log segments, cloned nodes and logs with two histories, each with its evidence.
import { anySql, request, session } from "../api";
import { ask } from "../dialog";
import { Child, button, h, muted, prose, table } from "../dom";
import { linkTo, status } from "../fleet";
import { bytes, moment, number } from "../format";

const ROWS_MAX = 20;

// Returns nothing if there are no rows.
function part(title: string, about: string, columns: string[], rows: Child[][], all = rows.length) {
  const shown = rows.slice(0, ROWS_MAX);
  return rows.length > 0 && h("section", {},
    h("h2", {}, title, " ", muted(number(all))), muted(about), table(title, columns, shown),
    all > shown.length && muted(`These are the first ${shown.length} of ${number(all)}.`));
}

const hash = (hex: string) => h("code", { title: hex }, hex.slice(0, 12));

async function quarantine(onChange: () => unknown) {
  type Row = [number, string, string, string, number, number, number, string, number, number];
  const { rows } = await anySql<Row>(`
    SELECT id, lower(hex(peer)), reason, detail, at / 1000, times, length(body), lower(hex(hash)),
      released, count(*) OVER ()
    FROM main.quarantine ORDER BY at DESC LIMIT ${ROWS_MAX}`);
  const actions = (id: number, digest: string, size: number) => {
    const settle = (action: string) => () =>
      request("POST", `v1/quarantine?action=${action}&hash=${digest}`).finally(onChange);
    const release = () => ask({
      title: "Release this segment?", action: "Release", submit: settle("release"),
      body: h("p", {}, "Dunlin checks the segment again, and stores it if it passes. " +
        "Otherwise the segment returns to the quarantine."),
    });
    const discard = () => ask({
      title: "Discard this segment?", action: "Discard", danger: true, submit: settle("discard"),
      body: h("p", {}, `This deletes one segment of ${bytes(size)}. You cannot undo it.`),
    });
    return h("div", { class: "joined" },
      button("Release", release, { "aria-label": `Release segment ${id}` }),
      button("Discard", discard, { class: "danger", "aria-label": `Discard segment ${id}` }));
  };
  return part("Quarantine",
    "Segments of logs that this machine refused. Release a segment to have it checked again.",
    ["Last received", "Sender", "Reason", "Times", "Size", "SHA-256", "Action"],
    rows.map(([id, peer, reason, detail, at, times, size, digest, released]) => [
      at ? moment(at) : "unknown", linkTo(peer),
      h("p", { class: "wrap" }, h("b", {}, reason.replaceAll("_", " ")), " ", muted(detail)),
      number(times), bytes(size), hash(digest),
      released ? muted("Being checked")
        : session.may_write ? actions(id, digest, size) : muted("Read-only"),
    ]), rows[0]?.[9]);
}

function clones() {
  return part("Clones", "Devices whose key is in use on two machines.",
    ["Device", "Evidence", "What to do"],
    status.problems.filter(problem => problem.code === "cloned").map(problem => [
      linkTo(problem.node),
      h("p", { class: "wrap" }, "Two running programs took turns to sign with the key."),
      h("p", { class: "wrap" }, prose(problem.advice)),
    ]));
}

async function forks() {
  const { rows } = await anySql<[string, string, number, string, number, number]>(`
    SELECT lower(hex(node)), printf('%016x/%d', epoch, track), seq, lower(hex(hash)), length(body),
      count(*) OVER ()
    FROM forks JOIN logs ON logs.id = log ORDER BY 1, 2, 3 LIMIT ${ROWS_MAX}`);
  return part("Forks",
    "Logs with two histories, as after a restored backup. The losing branch is kept as evidence.",
    ["Device", "Epoch and track", "From entry", "Hash of the branch", "Size"],
    rows.map(([node, log, entry, digest, size]) =>
      [linkTo(node), h("code", {}, log), String(entry), hash(digest), bytes(size)]), rows[0]?.[5]);
}

// Returns a section for each of the three that has any rows. `onChange` runs after a release or a
// discard.
export const evidence = async (onChange: () => unknown) =>
  [await quarantine(onChange), clones(), await forks()];
