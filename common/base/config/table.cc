#include "common/base/config/table.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <system_error>

#include "common/base/config/nearest.h"
#include "common/base/config/tree.h"
#include "common/base/config/typed_text.h"
#include "common/base/text/text.h"
#include "common/base/text/units.h"

namespace dunlin::config {

namespace {

constexpr std::string_view kKindNames[] = {
    "a table", "an array", "a text", "an integer", "a number", "true or false", "a date or time"};

std::string_view name_of(Tree::Kind kind) {
  return kKindNames[static_cast<std::size_t>(kind)];
}

std::string shown(double value) {
  char buffer[32];
  const auto [end, error] = std::to_chars(buffer, buffer + sizeof buffer, value);
  return error == std::errc() ? std::string(buffer, end) : "?";
}

std::string contents_of(const Tree& tree) {
  const auto counted = [](const std::string& text) {
    return std::to_string(text.size()) + ":" + text;
  };
  std::string out = "(" + std::string(name_of(tree.kind)) + counted(tree.text) +
                    std::to_string(tree.integer) + " " + shown(tree.real) +
                    (tree.boolean ? "y" : "n");
  for (const Tree::Member& member : tree.members)
    out += counted(member.key) + contents_of(member.value);
  for (const Tree& item : tree.items) out += contents_of(item);
  return out + ")";
}

Result<Tree> parse_file(const std::string& path, Mistake* syntax_error) {
  std::error_code ignored;
  if (!std::filesystem::exists(path, ignored)) {
    return Error{Errc::not_found, path + ": there is no such file"};
  }
  std::ifstream file(path, std::ios::binary);
  const std::string text((std::istreambuf_iterator<char>(file)), std::istreambuf_iterator<char>());
  if (!file.good() && !file.eof()) return Error{Errc::io, path + ": cannot be read"};
  return parse_typed_toml(text, path, syntax_error);
}

// Returns the extra configuration files beside NAME.toml: first conf.d/*.toml, then NAME.d/*.toml.
// The files of each folder are sorted by name.
std::vector<std::string> drop_ins(const std::filesystem::path& path) {
  std::vector<std::string> out;
  for (const std::string& folder : {std::string("conf.d"), path.stem().string() + ".d"}) {
    const auto first = std::ssize(out);
    std::error_code error;
    std::filesystem::directory_iterator entry(path.parent_path() / folder, error);
    while (!error && entry != std::filesystem::directory_iterator()) {
      if (entry->path().extension() == ".toml") out.push_back(entry->path().string());
      entry.increment(error);
    }
    std::sort(out.begin() + first, out.end());
    if (path.stem() == "conf") break;  // do not read conf.d twice for a file named conf.toml
  }
  return out;
}

std::string section_of(const std::string& path, bool in_array) {
  if (path.empty()) return "";
  return in_array ? "[[" + path + "]]" : "[" + path + "]";
}

// Reports unknown keys, also in nested tables. A table that the program never opened counts as one
// unknown key.
void find_unknown(const Tree& table, const std::string& path, bool in_array,
                  std::vector<Mistake>& errors) {
  for (const auto& [key, member] : table.members) {
    const std::string member_path = path.empty() ? key : path + "." + key;
    const bool known = std::find(table.known.begin(), table.known.end(), key) != table.known.end();
    if (!known) {
      if (member.optional) continue;
      const std::string suggestion = did_you_mean(key, table.known);
      errors.push_back(
          {member.file, "unknown key" + suggestion,
           suggestion.empty() ? Mistake::Kind::unknown_key : Mistake::Kind::misspelt_key,
           member.line, section_of(path, in_array), key});
    } else if (member.opened) {
      find_unknown(member, member_path, false, errors);
    } else {
      for (const Tree& item : member.items) {
        if (item.opened) find_unknown(item, member_path, true, errors);
      }
    }
  }
}

const Tree* read_as(Tree::Kind kind, Tree* value) {
  if (value != nullptr) value->read_as = kind;
  return value;
}

void mark_as_default(Tree& tree) {
  tree.is_default = true;
  for (Tree::Member& member : tree.members) mark_as_default(member.value);
  for (Tree& item : tree.items) item.is_default = true;
}

void merge_defaults(Tree& onto, Tree& defaults) {
  for (auto& [key, member] : defaults.members) {
    Tree* const own = onto.find(key);
    if (own == nullptr) {
      onto.members.push_back({key, std::move(member)});
    } else if (own->kind == Tree::Kind::table && member.kind == Tree::Kind::table) {
      merge_defaults(*own, member);
    } else if (own->is_array_of_tables() && member.is_array_of_tables()) {
      std::ranges::move(member.items, std::back_inserter(own->items));
    }
  }
}

}  // namespace

std::vector<std::string> split_commas(std::string_view text) {
  std::vector<std::string> out;
  while (!text.empty()) {
    const std::size_t cut = std::min(text.find(','), text.size());
    std::string_view part = text.substr(0, cut);
    while (part.starts_with(' ')) part.remove_prefix(1);
    while (part.ends_with(' ')) part.remove_suffix(1);
    if (!part.empty()) out.emplace_back(part);
    text.remove_prefix(std::min(cut + 1, text.size()));
  }
  return out;
}

void Table::add_defaults(std::string_view toml, const std::string& origin) {
  Mistake syntax_error;
  Result<Tree> defaults = parse_toml(toml, origin, &syntax_error);
  if (!defaults.ok()) return state_->errors.push_back(syntax_error);
  mark_as_default(*defaults);
  if (tree_ != nullptr) merge_defaults(*tree_, *defaults);
}

bool Table::is_default(std::string_view key) const {
  const Tree* const member = tree_ == nullptr ? nullptr : tree_->find(key);
  return member != nullptr && member->is_default;
}

bool Table::is_remote(std::string_view key) const {
  const Tree* const member = tree_ == nullptr ? nullptr : tree_->find(key);
  return member != nullptr && member->remote;
}

bool Table::is_foreign() const {
  return state_->foreign;
}

std::vector<Mistake> Table::mistakes_of(const std::function<void()>& read) {
  std::vector<Mistake> errors = std::exchange(state_->errors, {});
  read();
  errors.swap(state_->errors);
  if (tree_ == nullptr) return errors;
  find_unknown(*tree_, path_, in_array_, errors);
  tree_->opened = false;
  return errors;
}

std::string Table::contents() const {
  return tree_ == nullptr ? "" : secrets_of(*tree_) + contents_of(*tree_);
}

const std::string& Table::outline() const {
  return state_->outline;
}

Table::Table(std::shared_ptr<State> state, Tree* tree, std::string path, bool in_array)
    : state_(std::move(state)), tree_(tree), path_(std::move(path)), in_array_(in_array) {
  if (tree_ != nullptr) tree_->opened = true;
}

Table Table::open(std::string_view key, Tree* member, bool in_array) const {
  return {state_, member, path_ + (path_.empty() ? "" : ".") + std::string(key), in_array};
}

Tree* Table::ask(std::string_view key) const {
  if (tree_ == nullptr) return nullptr;
  if (std::find(tree_->known.begin(), tree_->known.end(), key) == tree_->known.end()) {
    tree_->known.emplace_back(key);
  }
  return tree_->find(key);
}

std::string Table::path(std::string_view key, std::string fallback) {
  const Tree* const member = ask(key);
  if (member != nullptr && member->remote) {
    reject(key, "names a file, so only the device's own configuration may set it");
    return fallback;
  }
  const std::string given = text(key, std::move(fallback));
  if (state_->foreign && member != nullptr) return "/proc/no-such-file";
  if (member == nullptr || member->from_environment || given.empty() || given.starts_with('/'))
    return given;
  const std::string& file = state_->root.file;
  return file.substr(0, file.rfind('/') + 1) + given;
}

Mistake Table::mistake_at(std::string_view key, const std::string& what, Mistake::Kind kind) const {
  const Tree* member = tree_ == nullptr ? nullptr : tree_->find(key);
  const Tree* at = member != nullptr ? member : tree_;
  // The root table and absent tables have no line number.
  const bool has_place = at != nullptr && at != &state_->root && !at->file.empty();
  return {has_place ? at->file : state_->root.file,
          what,
          kind,
          has_place ? at->line : 0,
          section_of(path_, in_array_),
          std::string(key)};
}

void Table::wrong(std::string_view key, std::string_view wanted, const Tree& found) {
  std::string is(name_of(found.kind));
  if (found.kind == Tree::Kind::text) is = "\"" + found.text.substr(0, 64) + "\"";
  reject(key, "should be " + std::string(wanted) + ", not " + is);
}

std::string Table::text(std::string_view key, std::string fallback) {
  const Tree* value = ask(key);
  if (value == nullptr) return fallback;
  if (value->kind == Tree::Kind::text) return value->text;
  wrong(key, "a text", *value);
  return fallback;
}

std::string Table::required_text(std::string_view key) {
  const Tree* value = ask(key);
  if (value == nullptr || (value->kind == Tree::Kind::text && value->text.empty())) {
    add_error(key, value == nullptr ? "missing" : "must not be empty");
    return "";
  }
  return text(key);
}

std::int64_t Table::integer(std::string_view key, std::int64_t fallback, std::int64_t min,
                            std::int64_t max) {
  const Tree* value = read_as(Tree::Kind::integer, ask(key));
  if (value == nullptr) return fallback;
  std::optional<std::int64_t> number;
  if (value->kind == Tree::Kind::integer) number = value->integer;
  if (value->from_environment) {
    const bool hex = value->text.starts_with("0x");
    number = number_from<std::int64_t>(value->text.substr(hex ? 2 : 0), hex ? 16 : 10);
  }
  if (number && *number >= min && *number <= max) return *number;
  const std::string range = std::to_string(min) + " to " + std::to_string(max);
  if (number) {
    reject(key, "should be within " + range + ", not " + std::to_string(*number));
  } else {
    wrong(key, "an integer within " + range, *value);
  }
  return fallback;
}

double Table::real(std::string_view key, double fallback, double min, double max) {
  const Tree* value = read_as(Tree::Kind::real, ask(key));
  if (value == nullptr) return fallback;
  std::optional<double> number;
  if (value->kind == Tree::Kind::integer) number = static_cast<double>(value->integer);
  if (value->kind == Tree::Kind::real) number = value->real;
  if (value->from_environment) number = number_from<double>(value->text);
  if (number && *number >= min && *number <= max) return *number;
  const std::string range = shown(min) + " to " + shown(max);
  if (number) {
    reject(key, "should be within " + range + ", not " + shown(*number));
  } else {
    wrong(key, "a number within " + range, *value);
  }
  return fallback;
}

bool Table::boolean(std::string_view key, bool fallback) {
  const Tree* value = read_as(Tree::Kind::boolean, ask(key));
  if (value == nullptr) return fallback;
  if (value->kind == Tree::Kind::boolean) return value->boolean;
  if (value->from_environment) {
    if (value->text == "true" || value->text == "1") return true;
    if (value->text == "false" || value->text == "0") return false;
  }
  wrong(key, "true or false", *value);
  return fallback;
}

std::chrono::microseconds Table::duration(std::string_view key,
                                          std::chrono::microseconds fallback) {
  const Tree* value = ask(key);
  if (value == nullptr) return fallback;
  if (value->kind == Tree::Kind::integer && value->integer == 0) return {};
  if (value->kind == Tree::Kind::text) {
    const auto parsed = parse_duration(value->text);
    if (parsed.ok()) return parsed.value();
  }
  wrong(key, "a duration such as \"200ms\", \"5s\", \"1.5h\" or \"2d\"", *value);
  return fallback;
}

std::uint64_t Table::size(std::string_view key, std::uint64_t fallback) {
  const Tree* value = ask(key);
  if (value == nullptr) return fallback;
  if (value->kind == Tree::Kind::integer && value->integer >= 0) {
    return static_cast<std::uint64_t>(value->integer);
  }
  if (value->kind == Tree::Kind::text) {
    const auto parsed = parse_size(value->text);
    if (parsed.ok()) return parsed.value();
  }
  wrong(key, "a size such as 4096, \"10kB\" or \"64MiB\"", *value);
  return fallback;
}

std::string Table::choice(std::string_view key, std::string fallback,
                          const std::vector<std::string>& allowed) {
  const Tree* value = ask(key);
  if (value == nullptr) return fallback;
  const bool is_text = value->kind == Tree::Kind::text;
  if (is_text && std::find(allowed.begin(), allowed.end(), value->text) != allowed.end()) {
    return value->text;
  }
  std::string list;
  for (const std::string& name : allowed) list += (list.empty() ? "" : ", ") + name;
  reject(key, (is_text ? "unknown value \"" + value->text.substr(0, 64) + "\""
                       : "should be a text, not " + std::string(name_of(value->kind))) +
                  " (one of " + list + ")" + (is_text ? did_you_mean(value->text, allowed) : ""));
  return fallback;
}

std::vector<std::string> Table::texts(std::string_view key) {
  const Tree* value = read_as(Tree::Kind::array, ask(key));
  if (value == nullptr) return {};
  if (value->from_environment) return split_commas(value->text);
  std::vector<std::string> out;
  if (value->kind == Tree::Kind::array) {
    for (const Tree& item : value->items) {
      if (item.kind == Tree::Kind::text) {
        out.push_back(item.text);
      } else {
        wrong(key, "an array of texts", item);
      }
    }
  } else {
    wrong(key, "an array of texts", *value);
  }
  return out;
}

std::vector<std::string> Table::text_or_texts(std::string_view key) {
  const Tree* value = ask(key);
  const bool one = value != nullptr && value->kind == Tree::Kind::text && !value->from_environment;
  return one ? std::vector<std::string>{value->text} : texts(key);
}

std::vector<std::string> Table::scalars(std::string_view key) {
  Tree* const value = ask(key);
  if (value == nullptr) return {};
  value->read_as =
      value->text.find(',') == std::string::npos ? Tree::Kind::real : Tree::Kind::array;
  if (value->from_environment) return split_commas(value->text);
  std::vector<std::string> out;
  const auto take = [&](const Tree& item) {
    if (item.kind == Tree::Kind::text) return out.push_back(item.text);
    if (item.kind == Tree::Kind::integer) return out.push_back(std::to_string(item.integer));
    if (item.kind == Tree::Kind::real) return out.push_back(shown(item.real));
    wrong(key, "a text or a number", item);
  };
  if (value->kind != Tree::Kind::array) take(*value);
  for (const Tree& item : value->items) take(item);
  return out;
}

std::vector<std::string> Table::keys() const {
  std::vector<std::string> out;
  if (tree_ == nullptr) return out;
  for (const Tree::Member& member : tree_->members) out.push_back(member.key);
  return out;
}

bool Table::has(std::string_view key) const {
  return ask(key) != nullptr;
}

Table Table::table(std::string_view key) {
  Tree* value = ask(key);
  if (value != nullptr && value->optional) value = nullptr;
  if (value != nullptr && value->kind != Tree::Kind::table) {
    wrong(key, "a table", *value);
    value = nullptr;
  }
  return open(key, value, false);
}

std::vector<Table> Table::tables(std::string_view key) {
  Tree* value = ask(key);
  std::vector<Table> out;
  if (value == nullptr || value->optional) return out;
  if (value->kind != Tree::Kind::array || !(value->items.empty() || value->is_array_of_tables())) {
    wrong(key, "an array of tables, [[" + std::string(key) + "]]", *value);
    return out;
  }
  for (Tree& item : value->items) out.push_back(open(key, &item, true));
  return out;
}

std::vector<std::pair<std::string, std::string>> Table::text_pairs() {
  std::vector<std::pair<std::string, std::string>> out;
  if (tree_ == nullptr) return out;
  for (const auto& [key, value] : tree_->members) {
    ask(key);
    if (value.kind == Tree::Kind::text) {
      out.emplace_back(key, value.text);
    } else {
      wrong(key, "a text", value);
    }
  }
  return out;
}

void Table::add_error(std::string_view key, const std::string& what, Mistake::Kind kind) {
  state_->errors.push_back(mistake_at(key, what, kind));
}

void Table::reject(std::string_view key, const std::string& what) {
  add_error(key, what, Mistake::Kind::invalid);
}

Error Table::give_up(std::string_view key, const std::string& what) {
  const Mistake mistake = mistake_at(key, what, Mistake::Kind::other);
  const bool known = std::ranges::any_of(state_->errors, [&](const Mistake& each) {
    return each.source == mistake.source && each.line == mistake.line &&
           each.section == mistake.section && each.key == mistake.key;
  });
  if (!known) state_->errors.push_back(mistake);
  return {Errc::config, mistake.text()};
}

Document::Document(Tree tree, const Environment& environment)
    : state_(std::make_shared<State>(State{std::move(tree), {}})),
      root_(state_, &state_->root, "", false) {
  substitute(state_->root, environment, state_->errors);
  apply_overrides(state_->root, environment, state_->errors);
  state_->outline = outline_of(state_->root);
}

Result<Document> Document::load(const Source& source, Mistake* syntax_error) {
  const bool has_file = !source.path.empty();
  DUNLIN_ASSIGN(Tree tree,
                has_file ? parse_file(source.path, syntax_error) : parse_toml("", "defaults"));
  std::vector<std::string> further = has_file ? drop_ins(source.path) : std::vector<std::string>();
  for (const auto& [variable, path] : source.environment) {
    if (variable == "DUNLIN_EXTRA_CONFIG" && !path.empty()) further.push_back(path);
  }
  for (const std::string& path : further) {
    DUNLIN_ASSIGN(Tree later, parse_file(path, syntax_error));
    merge(tree, std::move(later));
  }
  Document document(std::move(tree), source.environment);
  apply_settings(document.state_->root, source.settings, document.state_->errors);
  return document;
}

Result<Document> Document::parse(std::string_view toml, const std::string& name,
                                 const Environment& environment) {
  DUNLIN_ASSIGN(Tree tree, parse_toml(toml, name));
  return Document(std::move(tree), environment);
}

std::vector<Mistake> Document::mistakes() {
  std::vector<Mistake> all = state_->errors;
  find_unknown(state_->root, "", false, all);
  return all;
}

std::vector<std::string> Document::errors() {
  std::vector<std::string> all;
  for (const Mistake& each : mistakes()) all.push_back(each.text());
  return all;
}

}  // namespace dunlin::config
