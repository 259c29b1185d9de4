// Shows and changes the labels of devices.
import { ask, confirmingPost, field, inform, notify } from "../dialog";
import { h } from "../dom";
import { Device, labelsOf, loadDevices } from "./device_data";
import { namesOf, writeInBatches } from "./device_scopes";

export const labelLinks = (labels: string[]) => labels.map(label => [" ",
  h("a", { class: "device-label", href: `#/devices?${new URLSearchParams({ q: `label:${label}` })}` },
    label)]);

// Undoes a change of `labels` for those of the devices that it has changed.
async function revert(before: Device[], labels: Record<string, boolean>) {
  const post = confirmingPost("v1/labels");
  for (const [label, added] of Object.entries(labels)) {
    const ids = before.filter(device => labelsOf(device).includes(label) !== added).map(device => device.node);
    if (ids.length) await writeInBatches(ids, new Set(), nodes => post({ nodes, labels: { [label]: !added } }));
  }
}

// Opens the form that adds labels to the devices `ids`, and removes some.
export async function changeLabels(ids: string[]) {
  const known = await loadDevices(), devices = ids.flatMap(id => known.get(id) ?? []);
  const namesIn = (some: Device[]) => [...new Set(some.flatMap(labelsOf))].sort();
  const added = h("input", { list: "known-labels", autocomplete: "off", autocapitalize: "off" });
  const boxes = namesIn(devices).map(value => h("input", { type: "checkbox", value }));
  ask({
    title: `Labels of ${namesOf(devices)}`, action: "Save the labels", subject: ids,
    body: [
      field("New labels", added,
        "Separate them with blanks. A device gets the settings, rules and updates of its labels."),
      h("datalist", { id: "known-labels" },
        namesIn([...known.values()]).map(value => h("option", { value }))),
      boxes.map(box => h("label", { class: "row" }, box, `Remove ${box.value}`)),
    ],
    submit: async () => {
      const labels = Object.fromEntries([
        ...boxes.filter(box => box.checked).map(box => [box.value, false]),
        ...added.value.split(/[\s,]+/).filter(Boolean).map(label => [label, true])]);
      const warnings: string[] = [], post = confirmingPost("v1/labels");
      await writeInBatches(ids, new Set(), async nodes => {
        const answer = await post({ nodes, labels });
        warnings.push(...answer.warnings ?? []);
      });
      if (!warnings.length) notify("The labels are saved.", () => revert(devices, labels));
      else inform("Some devices refuse their settings",
        h("p", {}, ["The labels are saved.", ...warnings].join(" But ")));
    },
  });
}
