import { fill, heading } from "../dom";
import { Page } from "../page";

export function devices(page: Page) {
  fill(page.root, heading("Devices"));
}
