import { fill, heading } from "../dom";
import { Page } from "../page";

export function rollouts(page: Page) {
  fill(page.root, heading("Rollouts"));
}
