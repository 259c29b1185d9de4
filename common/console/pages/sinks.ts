import { fill, heading } from "../dom";
import { Page } from "../page";

export function sinks(page: Page) {
  fill(page.root, heading("Sinks"));
}
