#include "common/base/config/definition.h"

#include <algorithm>
#include <cctype>
#include <cstdio>

#include "common/base/config/typed_text.h"
#include "common/base/text/text.h"

namespace dunlin::config {

namespace {

// Tables nest no deeper than an outline can show. The parser recurses, so the number of characters
// that can open a table is bounded before it runs.
constexpr int kDefinitionDepthMax = 7;
constexpr std::ptrdiff_t kOpenersMax = 2000;

Result<void> check_values(const Tree& tree, int depth) {
  if (depth > kDefinitionDepthMax) return {Errc::config, tree.place() + ": nests too deeply"};
  if (tree.kind == Tree::Kind::other)
    return {Errc::config, tree.place() + ": write a date or time in quotes"};
  for (const Tree::Member& member : tree.members) DUNLIN_TRY(check_values(member.value, depth + 1));
  for (const Tree& item : tree.items) DUNLIN_TRY(check_values(item, depth + 1));
  return {};
}

Result<Tree> parse_hostile(std::string_view toml, const std::string& file,
                           decltype(parse_toml)& parse) {
  const auto opens = [](char c) { return c == '.' || c == '[' || c == '{'; };
  if (std::ranges::count_if(toml, opens) > kOpenersMax)
    return {Errc::config, file + ": has too many tables"};
  DUNLIN_ASSIGN(Tree tree, parse(toml, file, nullptr));
  DUNLIN_TRY(check_values(tree, 0));
  return tree;
}

std::string quoted_text(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) {
    char escaped[8] = {c};
    if (c == '"' || c == '\\') std::snprintf(escaped, sizeof escaped, "\\%c", c);
    if (std::iscntrl(static_cast<unsigned char>(c)) != 0)
      std::snprintf(escaped, sizeof escaped, "\\u%04X", static_cast<unsigned>(c));
    out += escaped;
  }
  return out + '"';
}

std::string key_text(const std::string& key) {
  const auto is_bare = [](unsigned char c) { return std::isalnum(c) != 0 || c == '_' || c == '-'; };
  return !key.empty() && std::ranges::all_of(key, is_bare) ? key : quoted_text(key);
}

// Appends the plain keys of `table`, and then its nested tables below the name `path`.
void write_section(const Tree& table, const std::string& path, std::string& out) {
  const auto is_section = [](const Tree& value) {
    return value.is_array_of_tables() || !value.members.empty();
  };
  for (const auto& [key, value] : table.members) {
    if (!is_section(value)) out += key_text(key) + " = " + inline_toml(value) + "\n";
  }
  for (const auto& [key, value] : table.members) {
    if (!is_section(value)) continue;
    const std::string inner = path + "." + key_text(key);
    const auto is_plain = [&](const Tree::Member& each) { return !is_section(each.value); };
    if (std::ranges::any_of(value.members, is_plain)) out += "\n[" + inner + "]\n";
    write_section(value, inner, out);
    for (const Tree& item : value.items) write_section(item, inner, out += "\n[[" + inner + "]]\n");
  }
}

// Returns a text from a variable or a setting with the type that the program has asked for.
Tree typed(const Tree& text) {
  Tree value;
  value.kind = text.read_as;
  if (value.kind == Tree::Kind::array) {
    for (std::string& item : split_commas(text.text)) {
      value.items.emplace_back().kind = Tree::Kind::text;
      value.items.back().text = std::move(item);
    }
    return value;
  }
  if (value.kind == Tree::Kind::text) return text;
  value.boolean = text.text == "true" || text.text == "1";
  if (value.kind == Tree::Kind::boolean) return value;
  Result<Tree> number = parse_definition("{value = " + text.text + "}");
  return number.ok() ? number->members.at(0).value : text;
}

Tree without_defaults(const Tree& tree) {
  if (tree.from_environment) return typed(tree);
  Tree copy = tree;
  copy.members.clear();
  copy.items.clear();
  for (const auto& [key, value] : tree.members) {
    if (!value.is_default) copy.members.push_back({key, without_defaults(value)});
  }
  for (const Tree& item : tree.items) {
    if (!item.is_default) copy.items.push_back(without_defaults(item));
  }
  return copy;
}

}  // namespace

std::optional<std::string> defined_input(std::string_view key) {
  std::vector<std::string> path = split_key(key);
  return path.size() == 2 && path[0] == "input" ? std::optional(path[1]) : std::nullopt;
}

Result<Tree> parse_definition(std::string_view line) {
  const Error usage{Errc::config,
                    "the configuration has no such key; a whole input is like {type = \"host\"}"};
  if (!line.starts_with('{')) return usage;
  DUNLIN_ASSIGN(Tree root,
                parse_hostile("input = " + std::string(line), "the definition", parse_toml));
  if (root.members.size() != 1) return usage;
  return std::move(root.members[0].value);
}

Result<std::vector<Tree>> parse_definitions(std::string_view toml, const std::string& file) {
  DUNLIN_ASSIGN(Tree root, parse_hostile(toml, file, parse_typed_toml));
  Tree* const found = root.find("input");
  if (found == nullptr) return std::vector{std::move(root)};
  Tree input = std::move(*found);
  std::erase_if(root.members, [](const Tree::Member& each) { return each.key == "input"; });
  if (input.kind == Tree::Kind::table) {
    merge(root, std::move(input));
    return std::vector{std::move(root)};
  }
  if (input.is_array_of_tables() && root.members.empty()) return std::move(input.items);
  return {Errc::config, file + ": should have only [[input]] tables"};
}

std::string inline_toml(const Tree& definition) {
  std::string inside;
  const auto add = [&](const std::string& text) { inside += (inside.empty() ? "" : ", ") + text; };
  for (const auto& [key, value] : definition.members)
    add(key_text(key) + " = " + inline_toml(value));
  for (const Tree& item : definition.items) add(inline_toml(item));
  if (definition.kind == Tree::Kind::table) return "{" + inside + "}";
  if (definition.kind == Tree::Kind::array) return "[" + inside + "]";
  const std::string text = scalar_text(definition);
  if (definition.kind == Tree::Kind::real && text.find_first_of(".en") == text.npos)
    return text + ".0";
  const bool is_text = definition.kind == Tree::Kind::text || definition.kind == Tree::Kind::other;
  return is_text ? quoted_text(text) : text;
}

std::string file_toml(const Tree& definition) {
  std::string out = "[[input]]\n";
  write_section(definition, "input", out);
  return out;
}

Tree definition_of(const Tree& table) {
  Tree definition = without_defaults(table);
  definition.erase("id");
  return definition;
}

std::string address_of(std::string_view url) {
  const std::size_t scheme = url.find("://");
  return lower(url.substr(0, url.find_first_of("/?#", scheme == url.npos ? 0 : scheme + 3)));
}

std::string server_of(Tree& input, bool of_files) {
  const auto text = [&](const char* key) {
    const Tree* const value = input.find(key);
    return value == nullptr ? "" : of_files && value->remote ? value->replaced : value->text;
  };
  const std::string fingerprint = lower(text("fingerprint"));
  return address_of(text("url")) + (fingerprint.empty() ? "" : "#" + fingerprint);
}

bool has_login(std::string_view url) {
  // A password may contain any character, so an '@' anywhere before the parameters counts.
  const std::size_t query = std::min(url.find('?'), url.size());
  if (url.substr(0, query).find('@') != url.npos) return true;
  for (url.remove_prefix(query); !url.empty();) {
    const std::string parameter = lower(url.substr(1, url.find('&', 1) - 1));
    url.remove_prefix(1 + parameter.size());
    const std::string name = parameter.substr(0, parameter.find('='));
    const auto ends_name = [&](const char* word) { return name.ends_with(word); };
    const bool is_secret =
        name == "pass" || name == "auth" || name == "appid" ||
        std::ranges::any_of(std::array{"password", "passwd", "pwd", "secret", "token", "key"},
                            ends_name);
    if (is_secret && name != parameter && !parameter.ends_with(kPasswordPlaceholder)) return true;
  }
  return false;
}

}  // namespace dunlin::config
