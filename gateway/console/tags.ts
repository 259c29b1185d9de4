// The tags that tell the series of a stream apart.

export type Tags = Record<string, string>;
export type Condition = [key: string, value: string];  // the value "" means no such tag

// These tags name a sensor, the most telling one first.
export const NAME_KEYS = ["friendly_name", "name", "sensor", "label", "entity_id"];

// The result has no prototype, because a device may call a tag "constructor".
export const parseTags = (json: string): Tags => Object.assign(Object.create(null), JSON.parse(json));

// Returns a text such as "floor=1, room=hall". Leaves out keys that the series lacks.
export const tagsText = (tags: Tags, keys = Object.keys(tags).sort()) =>
  keys.filter(key => tags[key]).map(key => `${key}=${tags[key]}`).join(", ");

// Returns a text that is equal for series with equal values of these keys.
export const tagsId = (tags: Tags, keys = Object.keys(tags).sort()) =>
  JSON.stringify(keys.filter(key => tags[key]).map(key => [key, tags[key]]));

export const inOrder = new Intl.Collator("en", { numeric: true }).compare;

// Several conditions on one key mean any of their values.
export const meets = (tags: Tags, where: Condition[]) =>
  where.every(([key]) => where.some(([other, value]) => other === key && value === (tags[key] ?? "")));

// Returns few keys that tell these series apart. Keys with many values come first.
export function namingKeys(all: Tags[]) {
  const distinct = (keys: string[]) => new Set(all.map(tags => tagsId(tags, keys))).size;
  const keys = [...new Set(all.flatMap(Object.keys))].sort()
    .map(key => [key, distinct([key])] as const).sort((a, b) => b[1] - a[1]);
  const chosen: string[] = [];
  let reached = 0;
  for (const [key] of keys) {
    const now = distinct([...chosen, key]);
    if (now > reached) chosen.push(key);
    reached = now;
  }
  return chosen;
}
