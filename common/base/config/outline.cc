// Writes and reads outlines: the configuration of a device, as it travels to a gateway.
#include <algorithm>
#include <cctype>
#include <charconv>
#include <utility>

#include "common/base/config/tree.h"
#include "common/base/text/text.h"

namespace dunlin::config {

namespace {

constexpr std::string_view kKindLetters = "TAsirbo";  // in the order of Tree::Kind
constexpr char kOverrideLetter = 'e';
constexpr std::size_t kOutlineDepthMax = 9;
constexpr std::size_t kShortSecretBytes = 3;  // such a text occurs in messages by chance

// Returns the value of `key`, or of one item of it, without the parts that may be secret.
std::string public_text(const std::string& key, const Tree& tree, bool is_first) {
  std::string text = scalar_text(tree);
  if (tree.kind != Tree::Kind::text) return text;
  const auto names = [&](const char* word) { return key.find(word) != key.npos; };
  // These keys decide which other keys exist.
  if (key == "type" || key == "preset" || key == "id" || key == "format") return text;
  const bool is_login = names("username") || names("password") || names("secret") || names("token");
  if (!tree.variables.empty() || (is_login && !key.ends_with("_file"))) return kHidden;
  if (key == "command" || key.starts_with("modem_"))
    return is_first && text.find_first_of(" ,") == text.npos ? text : kHidden;
  const std::size_t scheme = text.find("://");
  if (scheme == text.npos && !names("url") && !names("proxy") && key != "path") return text;
  // A password may contain any character, so everything up to the last '@' goes.
  const std::size_t at = text.rfind('@'), host = scheme < at ? scheme + 3 : 0;
  const std::size_t query = text.find('?');
  if (at != text.npos && query < at) return kHidden;
  if (query != text.npos) text.replace(query + 1, text.npos, kHidden);
  if (at != text.npos) text.replace(host, at - host, kHidden);
  return text;
}

std::string escaped_cell(std::string_view text) {
  std::string out;
  for (const char c : text) {
    if (c == '\t' || c == '\n' || c == '\\') out += '\\';
    out += c == '\t' ? 't' : c == '\n' ? 'n' : c;
  }
  return out;
}

// Removes the first cell from `line`, and returns its text.
std::string take_cell(std::string_view& line) {
  const std::string_view cell = line.substr(0, line.find('\t'));
  line.remove_prefix(std::min(cell.size() + 1, line.size()));
  std::string out;
  bool escaped = false;
  for (const char c : cell) {
    if (std::exchange(escaped, !escaped && c == '\\')) {
      out += c == 't' ? '\t' : c == 'n' ? '\n' : c;
    } else if (!escaped) {
      out += c;
    }
  }
  return out;
}

// Appends the lines of everything below `parent`, whose key is `parent_key`.
void write_outline(const Tree& parent, const std::string& parent_key, std::size_t depth,
                   std::string& file, std::string& out) {
  const auto write = [&](const std::string& key, const Tree& tree, bool is_first) {
    // An optional value is a variable that may be meant for another program, such as DUNLIN_TOKEN.
    if (tree.optional || depth > kOutlineDepthMax) return;
    out += std::to_string(depth);
    out +=
        tree.from_environment ? kOverrideLetter : kKindLetters[static_cast<std::size_t>(tree.kind)];
    if (parent.kind == Tree::Kind::table) out += escaped_cell(key);
    out += "\t" + escaped_cell(public_text(key, tree, is_first));
    if (std::exchange(file, tree.file) != tree.file) out += "\t" + escaped_cell(file);
    out += '\n';
    write_outline(tree, key, depth + 1, file, out);
  };
  for (const Tree::Member& member : parent.members) write(member.key, member.value, true);
  for (const Tree& item : parent.items) write(parent_key, item, &item == parent.items.data());
}

Result<Tree> parse_outline(std::string_view text) {
  constexpr std::size_t kFileBytesMax = 256;  // each value gets a copy
  const Error malformed{Errc::malformed, "the reported configuration is malformed"};
  Tree root;
  std::vector<Tree*> open{&root};
  std::string file;
  while (!text.empty()) {
    std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    const auto depth = number_from<std::size_t>(line.substr(0, 1));
    if (line.size() < 2 || !depth || *depth >= open.size()) return malformed;
    Tree tree;
    tree.from_environment = line[1] == kOverrideLetter;
    const std::size_t kind = kKindLetters.find(tree.from_environment ? 's' : line[1]);
    if (kind == kKindLetters.npos) return malformed;
    tree.kind = static_cast<Tree::Kind>(kind);
    line.remove_prefix(2);
    const std::string key = take_cell(line);
    const std::string value = take_cell(line);
    if (!line.empty()) file = take_cell(line).substr(0, kFileBytesMax);
    tree.file = file;
    if (tree.kind == Tree::Kind::text) tree.text = value;
    tree.integer = number_from<std::int64_t>(value).value_or(0);
    tree.real = number_from<double>(value).value_or(0);
    tree.boolean = value == "true";
    open.resize(*depth + 1);
    Tree& parent = *open.back();
    if (parent.kind == Tree::Kind::array) {
      open.push_back(&parent.items.emplace_back(std::move(tree)));
    } else if (parent.kind == Tree::Kind::table) {
      parent.members.push_back({key, std::move(tree)});
      open.push_back(&parent.members.back().value);
    } else {
      return malformed;
    }
  }
  return root;
}

void list_values(Tree& tree, std::vector<std::string>& path, std::vector<Document::Value>& out) {
  constexpr std::size_t kPartBytesMax = 128;  // each value below the part gets a copy
  const auto descend = [&](const std::string& part, Tree& child) {
    path.push_back(part.substr(0, kPartBytesMax));
    list_values(child, path, out);
    path.pop_back();
  };
  for (Tree::Member& member : tree.members) descend(member.key, member.value);
  if (path.empty() || !tree.members.empty()) return;
  if (tree.is_array_of_tables()) {
    for (Tree& item : tree.items) {
      const std::string name = name_of_table(path.back(), item);
      descend(name.empty() ? std::to_string(&item - tree.items.data()) : name, item);
    }
    return;
  }
  std::string text = scalar_text(tree);
  for (const Tree& item : tree.items)
    text += (&item == tree.items.data() ? "" : ",") + scalar_text(item);
  out.push_back({join_key(path), std::move(text), tree.file});
}

}  // namespace

std::string scalar_text(const Tree& tree) {
  if (tree.kind == Tree::Kind::integer) return std::to_string(tree.integer);
  if (tree.kind == Tree::Kind::boolean) return tree.boolean ? "true" : "false";
  if (tree.kind != Tree::Kind::real) return tree.text;
  char buffer[32];
  return {buffer, std::to_chars(buffer, buffer + sizeof buffer, tree.real).ptr};
}

Tree without_secrets(Tree tree, const std::string& key, bool is_first) {
  if (tree.kind == Tree::Kind::text) tree.text = public_text(key, tree, is_first);
  for (auto& [name, member] : tree.members) member = without_secrets(std::move(member), name);
  for (Tree& item : tree.items)
    item = without_secrets(std::move(item), key, &item == tree.items.data());
  return tree;
}

std::string outline_of(const Tree& root) {
  std::string file, out;
  write_outline(root, "", 0, file, out);
  return out;
}

std::string secrets_of(const Tree& tree, const std::string& key, bool is_first) {
  std::string out;
  for (const Tree::Member& member : tree.members) out += secrets_of(member.value, member.key);
  for (const Tree& item : tree.items) out += secrets_of(item, key, &item == tree.items.data());
  if (tree.kind != Tree::Kind::text || public_text(key, tree, is_first) == tree.text) return out;
  if (tree.remote && key == "username") return out;  // every reader of the settings knows it
  const auto add = [&](std::string_view secret) {
    if (!secret.empty()) out.append(std::to_string(secret.size())).append(":").append(secret);
  };
  if (tree.variables.empty() && tree.text.size() > kShortSecretBytes) add(tree.text);
  for (std::string_view value : tree.variables) {
    add(value);
    // A message may have only a part of the value, such as the host of a URL.
    while (!value.empty()) {
      const std::string_view part = value.substr(0, value.find_first_of(":/@?&=,[] \n"));
      add(part);
      value.remove_prefix(std::min(part.size() + 1, value.size()));
    }
  }
  return out;
}

std::string without_secrets(std::string_view message, std::string_view contents) {
  const auto in_word = [&](std::size_t at) {
    return at < message.size() && std::isalnum(static_cast<unsigned char>(message[at])) != 0;
  };
  std::vector<bool> hidden(message.size());  // secrets may overlap
  for (std::size_t colon = 0; (colon = contents.find(':')) != contents.npos;) {
    const auto size = number_from<std::size_t>(contents.substr(0, colon));
    if (!size) break;
    const std::string_view secret = contents.substr(colon + 1, *size);
    contents.remove_prefix(colon + 1 + secret.size());
    for (std::size_t at = 0; (at = message.find(secret, at)) != message.npos; ++at) {
      const std::size_t end = at + secret.size();
      if (*size <= kShortSecretBytes && ((at > 0 && in_word(at - 1)) || in_word(end))) continue;
      for (std::size_t i = at; i < end; ++i) hidden[i] = true;
    }
  }
  std::string out;
  for (std::size_t i = 0; i < message.size(); ++i) {
    if (!hidden[i]) out += message[i];
    if (hidden[i] && (i == 0 || !hidden[i - 1])) out += kHidden;
  }
  return out;
}

Result<Document> Document::from_outline(std::string_view outline,
                                        const std::map<std::string, std::string>& settings) {
  Document document(Tree(), {});
  State& state = *document.state_;
  DUNLIN_ASSIGN(state.root, parse_outline(outline));
  state.foreign = true;
  apply_settings(state.root, settings, state.errors, /*reports_absent=*/true);
  return document;
}

std::vector<Document::Value> Document::values() const {
  std::vector<std::string> path;
  std::vector<Value> all;
  list_values(state_->root, path, all);
  return all;
}

}  // namespace dunlin::config
