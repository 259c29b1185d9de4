#include <algorithm>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <system_error>

#include "common/config/nearest.h"
#include "common/config/tree.h"

namespace dunlin::config {

namespace {

Result<Tree> parse_file(const std::string& path) {
  std::error_code ignored;
  if (!std::filesystem::exists(path, ignored)) {
    return Error{Errc::not_found, path + ": there is no such file"};
  }
  std::ifstream file(path, std::ios::binary);
  const std::string text((std::istreambuf_iterator<char>(file)), std::istreambuf_iterator<char>());
  if (!file.good() && !file.eof()) return Error{Errc::io, path + ": cannot be read"};
  return parse_toml(text, path);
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

// Reports unknown keys, also in nested tables. A table that the program never opened counts as one
// unknown key.
void find_unknown(const Tree& table, const std::string& path, bool in_array,
                  std::vector<std::string>& errors) {
  for (const auto& [key, member] : table.members) {
    const std::string member_path = path.empty() ? key : path + "." + key;
    const bool known = std::find(table.known.begin(), table.known.end(), key) != table.known.end();
    if (!known) {
      if (member.optional) continue;
      std::string section = path;
      if (!path.empty()) section = in_array ? "[[" + path + "]] " : "[" + path + "] ";
      errors.push_back(member.place() + ": " + section + key + ": unknown key" +
                       did_you_mean(key, table.known));
    } else if (member.opened) {
      find_unknown(member, member_path, false, errors);
    } else {
      for (const Tree& item : member.items) {
        if (item.opened) find_unknown(item, member_path, true, errors);
      }
    }
  }
}

}  // namespace

Document::Document(Tree tree, const Environment& environment)
    : state_(std::make_shared<State>(State{std::move(tree), {}})),
      root_(state_, &state_->root, "", false) {
  substitute(state_->root, environment, state_->errors);
  apply_overrides(state_->root, environment, state_->errors);
}

Result<Document> Document::load(const Source& source) {
  DUNLIN_ASSIGN(Tree tree, parse_file(source.path));
  for (const std::string& path : drop_ins(source.path)) {
    DUNLIN_ASSIGN(Tree later, parse_file(path));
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

std::vector<std::string> Document::errors() {
  std::vector<std::string> all = state_->errors;
  find_unknown(state_->root, "", false, all);
  return all;
}

}  // namespace dunlin::config
