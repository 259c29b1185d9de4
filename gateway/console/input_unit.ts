// Gives a field a unit in the input that reads it. So all sensors of that input get the unit, also those
// in other streams and those that it finds later.
import { send } from "./api";
import { h } from "./dom";
import { members, status } from "./fleet";
import { Definition } from "./input_kinds";
import { Entry } from "./metadata";
import { takesOrders } from "./pages/device_data";
import { loadDefinitions } from "./pages/input_dialog";
import { inputsOf } from "./sensor_inputs";

type Key = Pick<Entry, "stream" | "device" | "tags">;

// Returns the input of a sensor, if only one can be it and the console may change that.
async function inputOf(sensor: Key) {
  const member = [...members.values()].find(each => each.name === sensor.device);
  if (!member || !(member.id === status.self || takesOrders(member))) return undefined;
  const own = `device:${member.id}`, { inputs: all, complete } = await loadDefinitions(own);
  const { inputs } = inputsOf(sensor, all);
  return complete && inputs.length === 1 ? { ...inputs[0], scope: inputs[0].scope ?? own } : undefined;
}

function withUnit(input: Definition, field: string, unit: string) {
  const steps = (input.clean ?? {}) as Record<string, Definition>;
  // The steps go by the name that the field has before them.
  const name = Object.keys(steps).find(each => steps[each].rename === field) ?? field;
  return { ...input, clean: { ...steps, [name]: { ...steps[name], unit } } };
}

// Returns a choice for the control `unit`, which appears once the sensor's input is known.
// `submit` returns a sentence about what it has done, or "" if the choice is off.
export function inputUnitChoice(unit: HTMLInputElement, field: string, sensor?: Key) {
  const box: HTMLInputElement = h("input", { type: "checkbox", oninput: () => (unit.required = box.checked) });
  const text = h("span"), element = h("label", { class: "row input-unit", hidden: true }, box, text);
  // Without an answer, the form has only its other choices.
  if (sensor) inputOf(sensor).then(input => {
    if (input) text.textContent = `Give this unit to all sensors of the input ${input.name}, also to new ones`;
    element.hidden = !input;
  }, () => {});

  async function submit() {
    if (!box.checked) return "";
    const found = await inputOf(sensor!);
    if (!found) throw new Error("The input of this sensor is gone, so it cannot get the unit.");
    const { scope, name, input } = found;
    await send("POST", "v1/inputs", { scope, name, input: withUnit(input, field, unit.value.trim()) });
    return `Each sensor of ${name} gets the unit with its next reading.`;
  }
  return { element, submit };
}
