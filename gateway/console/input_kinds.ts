// The kinds of sensors, and the keys of their inputs. tests/system/settings/reference.py generates
// the data from the drivers, the reference and common/inputs/forms.toml, which explains most members.
import forms from "./input_forms.json";

export type Setting = string | number | boolean | Setting[] | Definition;
// One [[input]] table, or a table within it.
export interface Definition { [key: string]: Setting | undefined }

export interface Key {
  name: string;
  control: "text" | "integer" | "number" | "switch" | "list" | "pairs" | "rows";
  // These members come from the code and the reference.
  section?: string; range?: string; meaning?: string; required?: boolean; choices?: string[];
  default?: Setting; default_text?: string; defines_field?: boolean; admin?: boolean;
  // These members come from forms.toml.
  label: string; help?: string; example?: string; suggest?: (string | number)[];
  options?: Record<string, string>; offer?: string; columns?: [string, string];
  shared?: { value: string; label: string; instead_of: string; caution: string };
  row?: string; keys?: string[];
  only_if?: Record<string, Setting[]>; unless?: Record<string, Setting[]>;
  secret?: boolean; hex?: boolean;
}

export interface Kind {
  title: string; about?: string; group?: string; name?: string; closed?: boolean;
  is: Record<string, string>;  // the type or the preset
  start: Definition;
  defaults?: Definition;  // of the preset
  keys: string[]; more: string[];
  help?: Record<string, string>; example?: Record<string, string>;
  machine_streams?: string[];
}

const data = forms as unknown as
  { keys: Record<string, Key>; kinds: Kind[]; field_types: Record<string, string> };
export const { keys: KEYS, kinds: KINDS, field_types: FIELD_TYPES } = data;

export const MACHINE_STREAMS = KINDS.flatMap(kind => kind.machine_streams ?? []);

// Returns the keys that the form of a kind shows.
export const keysOf = (kind: Kind) => kind.keys.map((path): Key => {
  const key = KEYS[path], { name } = key, preset = kind.defaults?.[name];
  return { ...key, ...preset !== undefined && { default: preset, required: false },
    help: kind.help?.[name] ?? key.help, example: kind.example?.[name] ?? key.example };
});

// Returns the kind that fits a definition best. One kind has no type, and fits every definition.
export function kindOf(definition: Definition) {
  const has = (key: Key) => key.name in definition;
  const fit = (kind: Kind) => {
    const own = Object.entries(kind.is), keys = keysOf(kind);
    if (own.some(([name, value]) => definition[name] !== value)) return -Infinity;
    if (!own.length) return -1000;
    return (kind.defaults ? 1000 : 0) + keys.filter(has).length -
      10 * keys.filter(key => key.required && !has(key)).length;
  };
  return KINDS.reduce((best, kind) => (fit(kind) > fit(best) ? kind : best));
}
