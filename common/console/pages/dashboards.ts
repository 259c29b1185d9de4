import { fill, heading } from "../dom";
import { Page } from "../page";

export function dashboards(page: Page) {
  fill(page.root, heading("Dashboards"));
}
