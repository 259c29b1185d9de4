#include "gateway/influxql/pattern.h"

#include <algorithm>
#include <cctype>

#include "common/formats/text.h"

namespace dunlin::influxql {

namespace {

// Returns the alternatives of text or (text|text), or nothing for a pattern of another form.
std::optional<std::vector<std::string>> literals_of(std::string_view text) {
  const bool grouped = text.starts_with('(') && text.ends_with(')');
  if (grouped) text = text.substr(1, text.size() - 2);
  std::vector<std::string> literals(1);
  for (std::size_t at = 0; at < text.size(); ++at) {
    if (text[at] == '|' && grouped) {
      literals.emplace_back();
      continue;
    }
    if (text[at] == '\\') {
      if (++at == text.size() || std::isalnum(static_cast<unsigned char>(text[at])) != 0)
        return std::nullopt;
    } else if (std::string_view("^$.|?*+()[]{}").find(text[at]) != std::string_view::npos) {
      return std::nullopt;
    }
    literals.back() += text[at];
  }
  std::ranges::sort(literals);
  return literals;
}

}  // namespace

Result<Pattern> Pattern::compile(std::string_view text) {
  Pattern pattern;
  pattern.text_ = text;
  pattern.at_start_ = text.starts_with('^');
  pattern.at_end_ = text.ends_with('$');
  std::string_view list = text.substr(pattern.at_start_ ? 1 : 0);
  list.remove_suffix(pattern.at_end_ ? 1 : 0);
  if (std::optional<std::vector<std::string>> literals = literals_of(list)) {
    pattern.literals_ = *std::move(literals);
    return pattern;
  }
  Result<storage::Regexp> regexp = storage::Regexp::compile(text);
  if (!regexp.ok()) {
    return {Errc::invalid_argument,
            "the regular expression " + formats::excerpt(text) + " " + regexp.error().context};
  }
  pattern.regexp_ = *std::move(regexp);
  return pattern;
}

bool Pattern::matches(std::string_view text, const std::function<bool()>& expired) const {
  constexpr std::size_t kKnownMax = 256, kKnownBytesMax = 128;
  if (literals() != nullptr) return std::binary_search(literals_.begin(), literals_.end(), text);
  if (const auto known = known_.find(text); known != known_.end()) return known->second;
  std::size_t tried = 0;
  const auto occurs = [&](const std::string& literal) {
    if (++tried % 256 == 0 && expired()) return true;
    return at_start_ ? text.starts_with(literal)
           : at_end_ ? text.ends_with(literal)
                     : text.find(literal) != text.npos;
  };
  const bool found =
      !expired() && (regexp_ ? regexp_->search(text) : std::ranges::any_of(literals_, occurs));
  if (known_.size() < kKnownMax && text.size() <= kKnownBytesMax) known_.emplace(text, found);
  return found;
}

}  // namespace dunlin::influxql
