// The list of pages, and the links to them.
import { isLimited, session } from "./api";
import { button, h, icon, update } from "./dom";
import { isInFleet, status } from "./fleet";
import { Page } from "./page";
import { access } from "./pages/access";
import { addDevice } from "./pages/add_device";
import { alerts } from "./pages/alerts";
import { dashboards } from "./pages/dashboards";
import { device } from "./pages/device";
import { devices } from "./pages/devices";
import { events } from "./pages/events";
import { explore } from "./pages/explore";
import { overview } from "./pages/overview";
import { query } from "./pages/query";
import { rollouts } from "./pages/rollouts";
import { sensor } from "./pages/sensor";
import { sinks } from "./pages/sinks";
import { storage } from "./pages/storage";
import { browse } from "./pages/tables";

interface Entry {
  title: string;
  show: (page: Page) => void;
  // A page has either an icon and a link of its own, or belongs under the link of another page.
  icon?: string;
  under?: string;
  offered?: () => boolean;
}

export const PAGES = new Map<string, Entry>([
  ["/", { title: "Overview", show: overview, icon: "M4 11l8-7 8 7v9h-5v-6H9v6H4z" }],
  ["/sensor", { title: "Sensor", show: sensor, under: "/" }],
  ["/explore", { title: "Explore", show: explore, icon: "M3 15l5-7 5 10 4-12 4 6" }],
  ["/dashboards", { title: "Dashboards", show: dashboards,
    icon: "M4 4h7v9H4zM4 17h7v3H4zM15 4h5v3h-5zM15 11h5v9h-5z" }],
  ["/alerts", { title: "Alerts", show: alerts,
    icon: "M4 17h16l-2-3v-4a6 6 0 00-12 0v4zM10 21h4" }],
  ["/devices", { title: "Devices", show: devices,
    icon: "M6 6h12v12H6zM10 10h4v4h-4zM9 3v3M15 3v3M9 18v3M15 18v3M3 9h3M3 15h3M18 9h3M18 15h3" }],
  ["/device", { title: "Device", show: device, under: "/devices" }],
  ["/add-device", { title: "Add a device", show: addDevice, under: "/devices" }],
  ["/rollouts", { title: "Rollouts", show: rollouts, offered: () => isInFleet(),
    icon: "M12 16V4M7 9l5-5 5 5M4 15v5h16v-5" }],
  ["/sinks", { title: "Sinks", show: sinks, offered: () => status.sinks.length > 0,
    icon: "M5 6c0-4 14-4 14 0s-14 4-14 0v12c0 4 14 4 14 0V6M5 12c0 4 14 4 14 0" }],
  ["/storage", { title: "Storage", show: storage,
    icon: "M4 4h16v5H4zM6 9v11h12V9M10 13h4" }],
  ["/events", { title: "Events", show: events, icon: "M3 12a9 9 0 1018 0 9 9 0 10-18 0M12 7v5l3 3" }],
  ["/sql", { title: "SQL", show: query, icon: "M5 7l5 5-5 5M13 18h6" }],
  ["/tables", { title: "Tables", show: browse, icon: "M4 5h16v14H4zM4 10h16M10 5v14" }],
  ["/access", { title: "Access", show: access, offered: () => session.may_admin,
    icon: "M5 11h14v9H5zM8 11V8a4 4 0 018 0v3" }],
]);

// Returns whether the user has the page at `path`.
export const hasPage = (path: string) =>
  (isLimited() ? ["/", "/sensor", "/explore", "/alerts"].includes(path) : PAGES.has(path));

const bar = document.querySelector<HTMLElement>("#pages")!;

// Phones show the first links, and the others after a press on this button.
const more = button([icon("M5 12h.1M12 12h.1M19 12h.1"), "More"],
  () => expand(!bar.classList.contains("expanded")), { class: "more" });
const links = h("div");
bar.append(links, more);
links.onclick = () => expand(false);

function expand(open: boolean) {
  bar.classList.toggle("expanded", open);
  more.setAttribute("aria-expanded", String(open));
}

// Shows the links, and marks that of the page at `path`. Without a path, hides all links.
export function showLinks(path?: string) {
  bar.hidden = path === undefined;
  if (path === undefined) return;
  more.hidden = isLimited();
  const current = PAGES.get(path)?.under ?? path;
  const firing = status.problems.some(problem => problem.code === "rule_firing");
  update(links, [...PAGES].map(([each, entry]) =>
    entry.icon && hasPage(each) && (entry.offered?.() ?? true) &&
    h("a", { href: `#${each}`, "aria-current": each === current && "page" },
      icon(entry.icon), entry.title,
      each === "/alerts" && firing && h("i", { class: "dot", title: "A rule is firing" }))));
}
