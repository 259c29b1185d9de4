// The tags that tell the series of a stream apart.

export type Tags = Record<string, string>;
export type Condition = [key: string, value: string];  // the value "" means no such tag

// These tags name a sensor, the most telling one first.
export const NAME_KEYS = ["friendly_name", "name", "sensor", "label", "entity_id"];

// This tag has the database of a point; see databases.ts.
export const DATABASE = "_db";
// Returns the name that people see for a tag.
export const keyText = (key: string) => (key === DATABASE ? "database" : key);
export const conditionText = ([key, value]: Condition) => `${keyText(key)}=${value || "(none)"}`;

// The result has no prototype, because a device may call a tag "constructor".
export const parseTags = (json: string): Tags => Object.assign(Object.create(null), JSON.parse(json));

// Returns a text such as "floor=1, room=hall". Leaves out keys that the series lacks.
export const tagsText = (tags: Tags, keys = Object.keys(tags).sort()) =>
  keys.filter(key => tags[key]).map(key => conditionText([key, tags[key]])).join(", ");

// Returns a text that is equal for series with equal values of these keys.
export const tagsId = (tags: Tags, keys = Object.keys(tags).sort()) =>
  JSON.stringify(keys.filter(key => tags[key]).map(key => [key, tags[key]]));

export const inOrder = new Intl.Collator("en", { numeric: true }).compare;

// Several conditions on one key mean any of their values.
export const meets = (tags: Tags, where: Condition[]) =>
  where.every(([key]) => where.some(([other, value]) => other === key && value === (tags[key] ?? "")));

// Returns few keys that tell these series apart. Keys with many values come first, and the database last.
export function namingKeys(all: Tags[]) {
  const distinct = (keys: string[]) => new Set(all.map(tags => tagsId(tags, keys))).size;
  const keys = [...new Set(all.flatMap(Object.keys))].sort()
    .map(key => [key, distinct([key])] as const)
    .sort((a, b) => Number(a[0] === DATABASE) - Number(b[0] === DATABASE) || b[1] - a[1]);
  const chosen: string[] = [];
  let reached = 0;
  for (const [key] of keys) {
    const now = distinct([...chosen, key]);
    if (now > reached) chosen.push(key);
    reached = now;
  }
  return chosen;
}
