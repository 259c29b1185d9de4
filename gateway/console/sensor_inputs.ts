// Finds the inputs that read a sensor. Most readings do not name their input, so the stream decides.
import { Definition, KEYS } from "./input_kinds";
import { Sensor } from "./sensor_list";

// Returns the streams that an input writes. Each "{…}" stands for a part that its messages choose.
function streamsOf({ type, preset, format, stream, name, topics }: Definition) {
  if (type === "line_protocol" || format === "line_protocol" || name) return ["{any}"];
  const pattern = String(stream ?? preset ?? KEYS[`${type}.stream`]?.default ?? type);
  return !Array.isArray(topics) ? [pattern] : topics.map(topic => pattern.replace("{topic}",
    String(topic).replace(/^\$share\/[^/]*\//, "").split("/").filter(level => !level.startsWith("{"))
      .map(level => (/^[\w.:-]*$/.test(level) ? level : "{any}")).join("/") || "mqtt"));
}

const escaped = (text: string) => text.replace(/[^\w]/g, "\\$&");
const fits = (pattern: string, stream: string) =>
  new RegExp(`^${pattern.split(/\{\w+\}/).map(escaped).join(".*")}$`).test(stream);

// Returns those inputs of the sensor's device that may read it. The answer is `certain` if exactly
// one input names the sensor's stream, or if the tag `source` names one of them.
export function inputsOf<Input extends { name: string; input: Definition }>(
  { stream, tags }: Pick<Sensor, "stream" | "tags">, all: Input[]) {
  const ofStream = all.filter(each => streamsOf(each.input).includes(stream));
  const tagged = ofStream.filter(each => each.name === tags.source);
  const naming = tagged.length ? tagged : ofStream;
  return { certain: naming.length === 1,
    inputs: naming.length ? naming
      : all.filter(each => streamsOf(each.input).some(pattern => fits(pattern, stream))) };
}
