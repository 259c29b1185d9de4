import { fill, heading } from "../dom";
import { Page } from "../page";

export function alerts(page: Page) {
  fill(page.root, heading("Alerts"));
}
