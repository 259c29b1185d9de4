#include "gateway/rules/text_template.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/config/nearest.h"
#include "common/query/output/format_table.h"

namespace dunlin::gateway {

namespace {

constexpr std::string_view kTagsPrefix = "tags.";

std::string trimmed_name(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  return std::string(text.substr(0, text.find_last_not_of(' ') + 1));
}

const nlohmann::json& fact_named(const nlohmann::json& facts, const nlohmann::json& item,
                                 std::string_view name) {
  static const nlohmann::json kAbsent;
  if (name.starts_with(kTagsPrefix)) {
    const nlohmann::json& tags = fact_named(facts, item, "tags");
    const auto tag = tags.find(name.substr(kTagsPrefix.size()));
    return tag == tags.end() ? kAbsent : *tag;
  }
  if (item.contains(name)) return item.at(name);
  return facts.contains(name) ? facts.at(name) : kAbsent;
}

std::string fact_text(const nlohmann::json& fact) {
  if (fact.is_string()) return fact.get<std::string>();
  if (fact.is_null() || fact.is_array()) return "";
  if (!fact.is_object()) return fact.dump();
  std::string text;
  for (const auto& [key, value] : fact.items())
    text += (text.empty() ? "" : ", ") + key + "=" + fact_text(value);
  return text;
}

// A space of no width breaks mentions such as @channel or <!here>, and links with a label.
std::string without_markup(const std::string& text) {
  std::string out;
  for (const char c : text) {
    out += c;
    if (c == '@' || c == '<' || c == ']') out += "\u200b";
  }
  return out;
}

std::string escaped_as(TextTemplate::Escape escape, const std::string& text) {
  if (escape == TextTemplate::Escape::line) return query::printable(text);
  if (escape == TextTemplate::Escape::json) {
    const std::string quoted =
        nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
    return quoted.substr(1, quoted.size() - 2);
  }
  constexpr char kDigits[] = "0123456789ABCDEF";
  std::string out;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte < 0x80 && std::isalnum(byte) != 0) {
      out += c;
    } else {
      out += {'%', kDigits[byte >> 4], kDigits[byte & 15]};
    }
  }
  return out;
}

}  // namespace

bool TextTemplate::inserts(std::string_view name) const {
  return std::ranges::any_of(parts_, [&](const Part& part) {
    return (part.kind == Part::Kind::value || part.kind == Part::Kind::chat_value) &&
           part.text == name;
  });
}

Result<TextTemplate> TextTemplate::parse(std::string_view text,
                                         const std::vector<std::string>& names) {
  using Kind = Part::Kind;
  const auto refuse = [](const std::string& why) { return Error{Errc::invalid_argument, why}; };
  TextTemplate made;
  std::vector<std::size_t> open;
  while (!text.empty()) {
    std::size_t begin = std::min(text.find("{{"), text.size());
    while (text.substr(begin).starts_with("{{{")) ++begin;  // the first brace belongs to JSON
    made.parts_.push_back({Part::Kind::text, std::string(text.substr(0, begin))});
    if (begin == text.size()) break;
    const std::size_t end = text.find("}}", begin);
    if (end == text.npos) return refuse("a {{ has no }}");
    std::string name = trimmed_name(text.substr(begin + 2, end - begin - 2));
    text.remove_prefix(end + 2);
    if (name.starts_with('/')) {
      if (open.empty() || made.parts_[open.back()].text != name.substr(1))
        return refuse("{{" + name + "}} does not close the last open section");
      made.parts_[open.back()].end = made.parts_.size();
      open.pop_back();
      continue;
    }
    Kind kind = name.starts_with('#')   ? Kind::section
                : name.starts_with('^') ? Kind::inverted_section
                                        : Kind::value;
    if (kind != Kind::value) {
      name.erase(0, 1);
      const auto repeats = [&](std::size_t each) { return made.parts_[each].text == name; };
      if (std::ranges::any_of(open, repeats))
        return refuse("the section " + name + " is open already");
      open.push_back(made.parts_.size());
    } else if (const std::size_t bar = name.find('|'); bar != name.npos) {
      if (trimmed_name(name.substr(bar + 1)) != "chat") return refuse("the only filter is | chat");
      name = trimmed_name(name.substr(0, bar));
      kind = Kind::chat_value;
    }
    if (!name.starts_with(kTagsPrefix) && std::ranges::count(names, name) == 0)
      return refuse("a message has no {{" + name + "}}" + config::did_you_mean(name, names));
    if (name == "alerts" && kind != Kind::section) return refuse("write {{#alerts}}...{{/alerts}}");
    made.parts_.push_back({kind, std::move(name)});
  }
  if (open.empty()) return made;
  return refuse("{{/" + made.parts_[open.back()].text + "}} is missing");
}

std::string TextTemplate::render(const nlohmann::json& facts, Escape escape) const {
  std::string out;
  render(0, parts_.size(), facts, facts, escape, out);
  return out;
}

void TextTemplate::render(std::size_t begin, std::size_t end, const nlohmann::json& facts,
                          const nlohmann::json& item, Escape escape, std::string& out) const {
  for (std::size_t i = begin; i < end; i = std::max(i + 1, parts_[i].end)) {
    const Part& part = parts_[i];
    if (part.kind == Part::Kind::text) {
      out += part.text;
      continue;
    }
    const nlohmann::json& fact = fact_named(facts, item, part.text);
    const std::string text = fact_text(fact);
    if (part.kind == Part::Kind::value || part.kind == Part::Kind::chat_value) {
      out += escaped_as(escape, part.kind == Part::Kind::value ? text : without_markup(text));
    } else if (fact.is_array()) {
      for (const nlohmann::json& each : fact) render(i + 1, part.end, facts, each, escape, out);
    } else if ((!text.empty() && fact != false && fact != 0) ==
               (part.kind == Part::Kind::section)) {
      render(i + 1, part.end, facts, item, escape, out);
    }
  }
}

}  // namespace dunlin::gateway
