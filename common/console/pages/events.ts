// The Events page. It lists refused log segments, cloned nodes, logs with conflicting histories and
// revoked nodes, each with its evidence.
import { request, session, sql } from "../api";
import { Child, button, fill, h, muted, table, update } from "../dom";
import { linkTo, status } from "../fleet";
import { SECOND, bytes, moment, number } from "../format";
import { Page } from "../page";

function part(title: string, about: string, columns: string[], rows: Child[][]) {
  return h("section", {},
    h("h2", {}, title, " ", muted(rows.length ? number(rows.length) : "none")),
    muted(about), rows.length > 0 && table(title, columns, rows));
}

const hash = (hex: string) => h("code", { title: hex }, hex.slice(0, 12));

async function quarantine(settle: (action: string, digest: string) => unknown) {
  type Row = [number, string, string, string, number, number, number, string, number];
  const { rows } = await sql<Row>(`
    SELECT id, lower(hex(peer)), reason, detail, at / 1000, times, length(body), lower(hex(hash)),
      released
    FROM main.quarantine ORDER BY at DESC`);
  const actions = (id: number, digest: string) => h("div", { class: "joined" },
    button("Release", () => settle("release", digest), { "aria-label": `Release segment ${id}` }),
    button("Discard", () => confirm("Delete this segment for good?") && settle("discard", digest),
      { class: "danger", "aria-label": `Discard segment ${id}` }));
  return part("Quarantine",
    "Segments of logs that this node refused. Release a segment to have it checked again.",
    ["Last received", "Sender", "Reason", "Times", "Size", "SHA-256", "Action"],
    rows.map(([id, peer, reason, detail, at, times, size, digest, released]) => [
      at ? moment(at) : "unknown", linkTo(peer),
      h("p", { class: "wrap" }, h("b", {}, reason.replaceAll("_", " ")), " ", muted(detail)),
      number(times), bytes(size), hash(digest),
      released ? muted("Being checked")
        : session.may_write ? actions(id, digest) : muted("Read-only"),
    ]));
}

function clones() {
  return part("Clones", "Nodes whose key is in use on two machines.",
    ["Node", "Evidence", "What to do"],
    status.problems.filter(problem => problem.code === "cloned").map(problem => [
      linkTo(problem.node),
      h("p", { class: "wrap" }, "Two running programs took turns to sign with the key."),
      h("p", { class: "wrap" }, problem.advice),
    ]));
}

async function forks() {
  const { rows } = await sql<[string, string, number, string, number]>(`
    SELECT lower(hex(node)), printf('%016x/%d', epoch, track), seq, lower(hex(hash)), length(body)
    FROM forks JOIN logs ON logs.id = log ORDER BY 1, 2, 3`);
  return part("Forks",
    "Logs with two histories, as after a restored backup. The losing branch is kept as evidence.",
    ["Node", "Epoch and track", "From entry", "Hash of the branch", "Size"],
    rows.map(([node, log, entry, digest, size]) =>
      [linkTo(node), h("code", {}, log), String(entry), hash(digest), bytes(size)]));
}

async function revocations() {
  const { rows } = await sql<[string, number]>(
    "SELECT lower(hex(node)), hlc >> 16 FROM main.revocations ORDER BY hlc DESC");
  return part("Revocations", "Members that the fleet's authority has removed.",
    ["Member", "Signed by the authority"], rows.map(([node, at]) => [linkTo(node), moment(at)]));
}

export function events(page: Page) {
  const parts = h("div", { class: "page stacked" });
  const settle = (action: string, digest: string) => page.attempt("settle", () =>
    request("POST", `v1/quarantine?action=${action}&hash=${digest}`).finally(load.now));
  const load: ReturnType<Page["task"]> = page.task(async () => {
    update(parts, await quarantine(settle), clones(), await forks(), await revocations());
  }, SECOND);
  fill(page.root, h("h1", {}, "Events"), parts);
  page.on("nodes", load.soon);
  // Poll as well, because the node sends no event when it refuses the same segment again.
  page.every(5 * SECOND, load.soon);
}
