import { fill, heading } from "../dom";
import { Page } from "../page";

export function addDevice(page: Page) {
  fill(page.root, heading("Add a device"));
}
