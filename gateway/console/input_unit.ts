// Offers to give a field's unit to all sensors of the input that reads it, also to those in other streams.
import { h } from "./dom";
import { members, status } from "./fleet";
import { Entry } from "./metadata";
import { takesOrders } from "./pages/device_data";
import { loadDefinitions } from "./pages/input_dialog";
import { inputsOf } from "./sensor_inputs";
import { fieldsOf, keyOf, loadSensors } from "./sensor_list";

type Key = Pick<Entry, "stream" | "device" | "tags">;

// Returns the input of a sensor, if only one can be it, and its sensors that have the field.
async function inputOf(sensor: Key, field: string) {
  const member = [...members.values()].find(each => each.name === sensor.device);
  if (!member || !(member.id === status.self || takesOrders(member))) return undefined;
  const [{ inputs: all, complete }, sensors] = await Promise.all(
    [loadDefinitions(`device:${member.id}`), loadSensors({ node: member.id }, new AbortController().signal)]);
  const nameOfInput = (key: Omit<Key, "device">) => {
    const { inputs } = inputsOf(key, all);
    return inputs.length === 1 && inputs[0].name;
  };
  const name = complete && nameOfInput(sensor);
  return name ? { name, keys: sensors.filter(each => nameOfInput(each) === name &&
    fieldsOf(each).some(value => value.field.name === field)).map(keyOf) } : undefined;
}

// Returns a choice for the control `unit`, which appears once the sensor's input is known.
// `chosen` returns the sensors that get the unit.
export function inputUnitChoice(unit: HTMLInputElement, field: string, sensor?: Key) {
  const box: HTMLInputElement = h("input", { type: "checkbox", oninput: () => (unit.required = box.checked) });
  const text = h("span"), element = h("label", { class: "row input-unit", hidden: true }, box, text);
  let keys: Key[] = [];
  // Without an answer, the form has only its other choices.
  if (sensor) inputOf(sensor, field).then(input => {
    if (!input || input.keys.length < 2) return;
    keys = input.keys;
    text.textContent = `Give this unit to all ${keys.length} sensors of the input ${input.name}`;
    element.hidden = false;
  }, () => {});
  return { element, chosen: () => (box.checked ? keys : []) };
}
