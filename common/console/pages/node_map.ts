// Shows every node as a tile, grouped by cell (the node's group). An update repaints only the tiles
// that changed.
import { fill, h, muted, toggle, update } from "../dom";
import { CONDITIONS, Condition, Member, byName, members, nameOf } from "../fleet";
import { count, number } from "../format";
import { Page } from "../page";

const NAMED_MAX = 60;  // with more tiles than this, the map hides the nodes' names
const FAR_BEHIND = 100;  // a node that lags by this many log entries is marked as far behind

const groupOf = (member: Member) =>
  (member.role === "gateway" ? "Gateways" : member.cell ? `Cell ${member.cell}` : "Other cells");

function paint(tile: HTMLElement, { id, condition, lag }: Member) {
  tile.className = `tile ${condition}${lag >= FAR_BEHIND ? " far" : ""}`;
  tile.title = `${nameOf(id)}: ${CONDITIONS[condition]}` +
    (lag ? `, ${count(lag, "entry", "entries")} missing` : "");
}

// A group is one stop for the Tab key. The arrow keys move among its tiles.
function moveFocus(event: KeyboardEvent) {
  const tiles = [...(event.currentTarget as Element).children] as HTMLElement[];
  const perRow = tiles.filter(tile => tile.offsetTop === tiles[0].offsetTop).length;
  const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -perRow, ArrowDown: perRow }[event.key];
  if (!step || event.altKey) return;
  event.preventDefault();
  tiles[tiles.indexOf(event.target as HTMLElement) + step]?.focus();
}

export function nodeMap(page: Page) {
  const search = h("input",
    { type: "search", placeholder: "Find a node", "aria-label": "Find a node", oninput: build });
  const filters = h("div", { class: "row", role: "group", "aria-label": "Filter by state" });
  const groups = h("div");
  const tiles = new Map<string, { tile: HTMLElement; place: string }>();
  let only: Condition | undefined;

  // Returns a text that changes whenever the node's tile has to move, appear or disappear.
  function placeOf(member: Member) {
    const wanted = search.value.trim().toLowerCase();
    const found = member.name.toLowerCase().includes(wanted) || member.id === wanted;
    const shown = found && member.condition === (only ?? member.condition);
    return shown ? `${groupOf(member)}/${member.name}` : undefined;
  }

  function showFilters() {
    const counts = new Map<string, number>();
    members.forEach(({ condition }) => counts.set(condition, (counts.get(condition) ?? 0) + 1));
    update(filters, (Object.keys(CONDITIONS) as Condition[])
      .filter(condition => counts.has(condition) || condition === only)
      .map(condition => toggle(
        [h("i", { class: `tile ${condition}` }), CONDITIONS[condition], " ",
          muted(number(counts.get(condition) ?? 0))],
        condition === only,
        () => { only = condition === only ? undefined : condition; build(); })));
  }

  function build() {
    const shown = [...members.values()].filter(placeOf);
    const named = shown.length <= NAMED_MAX;
    const grouped = new Map(shown.map(member => [groupOf(member), [] as string[]]));
    for (const member of shown) grouped.get(groupOf(member))!.push(member.id);
    const tileOf = (id: string, index: number) => {
      const tile = h("a", { href: `#/device?id=${id}`, tabindex: named || !index ? 0 : -1 },
        named && nameOf(id));
      paint(tile, members.get(id)!);
      tiles.set(id, { tile, place: placeOf(members.get(id)!)! });
      return tile;
    };
    tiles.clear();
    groups.className = named ? "groups named" : "groups";
    fill(groups, !shown.length && muted("No node matches."),
      [...grouped].sort(([a], [b]) => a.localeCompare(b, "en", { numeric: true }))
        .map(([name, ids]) => h("div", { class: "card group" },
          h("h3", {}, name, " ", muted(number(ids.length))),
          h("div", { class: "tiles", onkeydown: moveFocus }, ids.sort(byName).map(tileOf)))));
    showFilters();
  }

  page.on("nodes", ({ nodes, complete }) => {
    const changed = nodes.map(([id]) => members.get(id)!);
    if (complete || changed.some(member => tiles.get(member.id)?.place !== placeOf(member))) {
      return build();
    }
    for (const member of changed) if (placeOf(member)) paint(tiles.get(member.id)!.tile, member);
    showFilters();
  });
  build();
  return h("section", {},
    h("div", { class: "row spread" }, h("h2", {}, "Nodes"), search), filters, groups);
}
