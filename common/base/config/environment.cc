#include <algorithm>
#include <cctype>

#include "common/base/config/definition.h"
#include "common/base/config/nearest.h"
#include "common/base/config/table.h"
#include "common/base/config/tree.h"
#include "common/base/os/child_program.h"
#include "common/base/text/text.h"

namespace dunlin::config {

namespace {

// Splits a variable's name: "BROKER__PASSWORD_FILE" -> {"broker", "password_file"}. Returns nothing
// if a part is empty.
std::vector<std::string> path_of(std::string_view name) {
  std::vector<std::string> path;
  for (;;) {
    const std::size_t cut = name.find("__");
    std::string part = lower(name.substr(0, cut));
    if (part.empty()) return {};
    path.push_back(std::move(part));
    if (cut == std::string_view::npos) return path;
    name.remove_prefix(cut + 2);
  }
}

// Returns the child of `tree` for `key`, which is a numeric index if `tree` is an array. Creates
// missing tables.
Tree* step(Tree& tree, const std::string& key, const std::string& variable) {
  if (tree.kind == Tree::Kind::array) {
    const auto index = number_from<std::size_t>(key);
    return index && *index < tree.items.size() ? &tree.items[*index] : nullptr;
  }
  if (tree.kind != Tree::Kind::table) return nullptr;
  if (Tree* member = tree.find(key)) return member;
  Tree made;
  made.file = variable;
  tree.members.push_back({key, std::move(made)});
  return &tree.members.back().value;
}

Mistake no_such_key(const std::string& source) {
  return {source, "the configuration has no such key", Mistake::Kind::invalid};
}

Tree override_of(const std::string& origin, const std::string& value) {
  Tree tree;
  tree.kind = Tree::Kind::text;
  tree.file = origin;
  tree.text = value;
  tree.from_environment = true;
  return tree;
}

// Returns whether an override from `origin` may replace `node`. It may not replace a section.
bool is_replaceable(const Tree* node, const std::string& origin) {
  return node != nullptr && !node->is_array_of_tables() &&
         (node->kind != Tree::Kind::table || (node->members.empty() && node->file == origin));
}

std::string name_key_of(const std::string& section) {
  return section == "input" ? "id" : section == "register" ? "field" : "name";
}

// Returns the table of [[section]] that is called `name`. Adds one if `may_add` is set.
Result<Tree*> named_table(Tree& root, const std::string& section, const std::string& name,
                          bool may_add) {
  Tree* const tables = step(root, section, "setting");
  if (tables == nullptr) return {Errc::config, "the configuration has no such key"};
  if (tables->kind == Tree::Kind::table && tables->members.empty())
    tables->kind = Tree::Kind::array;
  const std::string name_key = name_key_of(section);
  std::vector<std::string> names;
  Tree* found = nullptr;
  for (Tree& table : tables->items) {
    names.push_back(name_of_table(section, table));
    if (names.back() != name) continue;
    if (found != nullptr && section == "input")  // of other sections, the last one counts
      return {Errc::config, "several [[" + section + "]] are called " + name + "; give each an " +
                                name_key + " in the device's configuration"};
    found = &table;
  }
  if (found != nullptr) return found;
  if (!may_add)
    return {section == "input" ? Errc::not_found : Errc::config,
            "no [[" + section + "]] is called " + name + did_you_mean(name, names)};
  Tree& added = tables->items.emplace_back();
  added.file = std::string(kSettingSource) + section + "." + name;
  added.members.push_back({name_key, override_of(added.file, name)});
  return &added;
}

// Marks all values as remote, and names each after the key of a setting that would reach it.
void mark_as_remote(Tree& tree, const std::string& origin) {
  tree.remote = true;
  tree.file = origin;
  tree.line = 0;
  for (auto& [key, member] : tree.members) mark_as_remote(member, origin + "." + join_key({key}));
  for (std::size_t i = 0; i < tree.items.size(); ++i)
    mark_as_remote(tree.items[i],
                   tree.is_array_of_tables() ? origin + "." + std::to_string(i) : origin);
}

// Applies the setting "input.NAME".
Result<void> define_input(Tree& root, const std::string& name, const std::string& value) {
  Tree definition;
  if (value != kRemoved) {
    DUNLIN_ASSIGN(definition, parse_definition(value));
  }
  DUNLIN_ASSIGN(Tree* const table, named_table(root, "input", name, true));
  if (value == kRemoved) {
    std::vector<Tree>& all = root.find("input")->items;
    all.erase(all.begin() + (table - all.data()));
    return {};
  }
  mark_as_remote(definition, "setting input." + name);
  definition.erase("id");
  for (auto& [key, member] : definition.members) {
    const Tree* const own = table->find(key);
    if (own == nullptr) continue;
    member.replaced = own->text;
    if (inline_toml(without_secrets(*own, key)) == inline_toml(member)) member = *own;
  }
  // Some presets tag their readings with the `id`, so an input of the files does not gain one.
  if (table->find("id") != nullptr || name_of_table("input", definition) != name)
    definition.members.push_back({"id", override_of(definition.file, name)});
  *table = std::move(definition);
  return {};
}

const std::string* lookup(const Environment& environment, std::string_view name) {
  for (const auto& [key, value] : environment) {
    if (key == name) return &value;
  }
  return nullptr;
}

// Returns the value of a "${...}" expression, given without the braces.
Result<std::string> expand(std::string_view body, const Environment& environment) {
  const std::size_t cut = body.find(":-");
  const std::string name(body.substr(0, cut));
  const std::string* value = lookup(environment, name);
  if (value != nullptr && (!value->empty() || cut == std::string_view::npos)) return *value;
  if (cut != std::string_view::npos) return std::string(body.substr(cut + 2));
  return Error{Errc::config, "${" + name + "} is not set in the environment"};
}

Result<std::string> expand_all(std::string_view text, const Environment& environment,
                               std::vector<std::string>& values) {
  std::string out;
  for (;;) {
    const std::size_t at = text.find("${");
    if (at == std::string_view::npos) return out.append(text);
    if (at > 0 && text[at - 1] == '$') {
      out.append(text.substr(0, at)).append("{");
      text.remove_prefix(at + 2);
      continue;
    }
    const std::size_t end = text.find('}', at);
    if (end == std::string_view::npos) return Error{Errc::config, "a ${ has no closing }"};
    out.append(text.substr(0, at));
    DUNLIN_ASSIGN(const std::string value, expand(text.substr(at + 2, end - at - 2), environment));
    out.append(value);
    values.push_back(value);
    text.remove_prefix(end + 1);
  }
}

void substitute(Tree& tree, const std::string& section, const std::string& key,
                const Environment& environment, std::vector<Mistake>& errors) {
  if (tree.kind == Tree::Kind::text) {
    if (tree.from_environment) return;
    Result<std::string> text = expand_all(tree.text, environment, tree.variables);
    if (text.ok()) {
      tree.text = std::move(text).value();
    } else {
      errors.push_back({tree.file, text.error().context, Mistake::Kind::other, tree.line,
                        section.empty() ? "" : "[" + section + "]", key});
    }
  }
  const std::string inside = section.empty() || key.empty() ? section + key : section + "." + key;
  for (auto& [name, member] : tree.members) {
    substitute(member, inside, name, environment, errors);
  }
  for (Tree& item : tree.items) substitute(item, section, key, environment, errors);
}

}  // namespace

void apply_overrides(Tree& root, const Environment& environment, std::vector<Mistake>& errors) {
  constexpr std::string_view kPrefix = "DUNLIN_";
  struct Override {
    std::string variable;
    std::string value;
    std::vector<std::string> path;
  };
  std::vector<Override> overrides;
  for (const auto& [variable, value] : environment) {
    if (!variable.starts_with(kPrefix)) continue;
    auto path = path_of(std::string_view(variable).substr(kPrefix.size()));
    if (!path.empty()) overrides.push_back({variable, value, std::move(path)});
  }
  // Apply variables for nested keys first. Otherwise an unrelated DUNLIN_LOG=1 would make `log` a
  // plain value, and DUNLIN_LOG__LEVEL could not set log.level.
  std::stable_partition(overrides.begin(), overrides.end(),
                        [](const Override& entry) { return entry.path.size() > 1; });
  for (const auto& [variable, value, path] : overrides) {
    Tree* node = &root;
    for (const std::string& key : path) {
      if (node != nullptr) node = step(*node, key, variable);
    }
    if (!is_replaceable(node, variable)) {
      if (path.size() > 1) errors.push_back(no_such_key(variable));
      continue;
    }
    *node = override_of(variable, value);
    node->optional = path.size() == 1;
  }
}

std::vector<std::string> split_key(std::string_view key) {
  std::vector<std::string> path(1);
  bool quoted = false;
  for (const char c : key) {
    if (c == '"') {
      quoted = !quoted;
    } else if (c == '.' && !quoted) {
      path.emplace_back();
    } else {
      path.back().push_back(c);
    }
  }
  return path;
}

std::string join_key(const std::vector<std::string>& parts) {
  std::string key;
  for (const std::string& part : parts) {
    if (&part != &parts.front()) key += '.';
    key += part.find_first_of(". ") == part.npos ? part : '"' + part + '"';
  }
  return key;
}

std::string name_of_table(const std::string& section, Tree& table) {
  if (!table.text.empty()) return table.text;
  const Tree* own = table.find(name_key_of(section));
  if (own == nullptr) own = table.find("preset");
  if (own == nullptr) own = table.find("type");
  if (own == nullptr) return "";
  return section == "register" ? own->text.substr(0, own->text.find(':')) : own->text;
}

void apply_settings(Tree& root, const std::map<std::string, std::string>& settings,
                    std::vector<Mistake>& errors, bool reports_absent) {
  for (const auto& [key, value] : settings) {
    const std::string origin = std::string(kSettingSource) + key;
    std::vector<std::string> path = split_key(key);
    // Functions walk the tree by recursion, so its depth needs a bound.
    if (constexpr std::size_t kPartsMax = 16; path.size() > kPartsMax) {
      errors.push_back(no_such_key(origin));
      continue;
    }
    if (const std::optional<std::string> name = defined_input(key)) {
      const Result<void> defined = define_input(root, *name, value);
      if (!defined.ok()) errors.push_back({origin, defined.error().context});
      continue;
    }
    Tree* node = &root;
    if (path.size() > 2 && (path[0] == "input" || path[0] == "track" || path[0] == "stream")) {
      const auto sends_there = [&](const auto& each) {
        return each.first.starts_with("stream.") && each.second == path[1];
      };
      bool may_add = path[0] == "stream" || settings.contains("input." + path[1] + ".type") ||
                     settings.contains("input." + path[1] + ".preset");
      if (path[0] == "track")
        may_add = path[1] == "samples" || std::ranges::any_of(settings, sends_there);
      Result<Tree*> table = named_table(root, path[0], path[1], may_add);
      if (table.ok() && path.size() > 4 && path[2] == "register") {
        may_add = settings.contains(join_key({path[0], path[1], path[2], path[3], "field"}));
        table = named_table(**table, path[2], path[3], may_add);
        // Later settings must find the register even if this one renames its field.
        if (table.ok()) (*table)->text = path[3];
        path.erase(path.begin(), path.begin() + 2);
      }
      if (!table.ok()) {
        const bool lacks_input = path[0] == "input" && table.error().code == Errc::not_found;
        if (!lacks_input || (reports_absent && path.back() != "password"))
          errors.push_back({origin, table.error().context});
        continue;
      }
      node = *table;
      path.erase(path.begin(), path.begin() + 2);
    }
    for (const std::string& part : path) node = node == nullptr ? node : step(*node, part, origin);
    if (!is_replaceable(node, origin)) {
      errors.push_back(no_such_key(origin));
      continue;
    }
    std::string replaced = node->remote ? node->replaced : node->text;
    *node = override_of(origin, value);
    node->remote = true;
    node->replaced = std::move(replaced);
  }
}

void substitute(Tree& tree, const Environment& environment, std::vector<Mistake>& errors) {
  substitute(tree, "", "", environment, errors);
}

Environment process_environment() {
  Environment out;
  for (const std::string& text : own_environment()) {
    const std::size_t cut = text.find('=');
    if (cut == std::string_view::npos) continue;
    out.emplace_back(text.substr(0, cut), text.substr(cut + 1));
  }
  return out;
}

}  // namespace dunlin::config
