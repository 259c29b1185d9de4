#include "common/expression/lexer.h"

#include <algorithm>
#include <cctype>
#include <charconv>
#include <cmath>

#include "common/expression/spelling.h"

namespace dunlin::expression {

namespace {

constexpr std::string_view kBlanks = " \t\n", kSigns = "<>=!", kQuotes = "\"'";

bool begins_with_one_of(std::string_view text, std::string_view characters) {
  return !text.empty() && characters.contains(text[0]);
}

std::string_view trimmed(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(kBlanks), text.size()));
  return text.substr(0, text.find_last_not_of(kBlanks) + 1);
}

bool is_formula_name_character(char c) {
  const auto byte = static_cast<unsigned char>(c);
  return std::isalnum(byte) != 0 || byte >= 0x80 || std::string_view("_.-/@:#%").contains(c);
}

// A brace begins a selector if it is still open at the next sign. Otherwise it is part of a name.
bool begins_selector(std::string_view text) {
  if (!text.starts_with('{')) return false;
  const std::size_t next = text.find_first_of("{}<>=!", 1);
  return next != std::string_view::npos && kSigns.contains(text[next]);
}

// Returns what stands between the quote that begins `text` and the next such quote.
Result<std::string_view> within_quotes(std::string_view text) {
  const std::size_t end = text.find(text[0], 1);
  if (end == std::string_view::npos) return refusal("the text has no closing quote");
  return text.substr(1, end - 1);
}

}  // namespace

Lexer::Lexer(std::string_view source, Place place) : source_(source), place_(place) {
  advance(0);
}

std::string_view Lexer::advance(std::size_t size) {
  const std::string_view token = trimmed(rest().substr(0, size));
  if (!token.empty()) token_end_ = position_ + token.size();
  position_ = std::min(source_.find_first_not_of(kBlanks, position_ + size), source_.size());
  return token;
}

std::string_view Lexer::rest_with_digits() const {
  return source_.substr(source_.substr(0, position_).find_last_not_of("0123456789.") + 1);
}

bool Lexer::take(std::string_view symbol) {
  return rest().starts_with(symbol) && !advance(symbol.size()).empty();
}

bool Lexer::take_keyword(std::string_view keyword) {
  if (!rest().starts_with(keyword)) return false;
  const std::string_view after = rest().substr(keyword.size());
  const bool ends =
      after.empty() || (place_ == Place::formula ? !is_formula_name_character(after[0])
                                                 : kBlanks.contains(after[0]) || after[0] == '(');
  return ends && take(keyword);
}

std::string_view Lexer::take_sign() {
  return advance(std::min(rest().find_first_not_of(kSigns), rest().size()));
}

std::string_view Lexer::take_before(std::string_view ends) {
  return advance(std::min(rest().find_first_of(ends), rest().size()));
}

std::string_view Lexer::take_function() {
  const std::string_view text = rest();
  const std::size_t end = text.find_first_not_of("abcdefghijklmnopqrstuvwxyz_");
  const std::size_t next = text.find_first_not_of(kBlanks, end);
  if (end == 0 || next == std::string_view::npos || text[next] != '(') return {};
  return advance(next + 1).substr(0, end);
}

std::optional<double> Lexer::take_number() {
  const std::string_view text = rest();
  double number = 0;
  const auto [after, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc() || !std::isfinite(number)) return std::nullopt;
  const auto size = static_cast<std::size_t>(after - text.data());
  if (size < text.size() && is_formula_name_character(*after) && *after != '-' && *after != '/')
    return std::nullopt;
  advance(size);
  return number;
}

std::string Lexer::take_duration() {
  if (const std::optional<DurationInWords> words = duration_in_words(rest())) {
    respelt_ += source_.substr(respelt_end_, position_ - respelt_end_);
    respelt_ += words->brief;
    respelt_end_ = position_ + words->size;
    advance(words->size);
    return words->brief;
  }
  const std::string_view word = rest().substr(0, rest().find_first_of(" )"));
  if (word.find_first_not_of("0123456789.dhimnosuwy") != std::string_view::npos) return "";
  return std::string(take_before(" )"));
}

Result<std::optional<Hours>> Lexer::take_hours() {
  std::string_view after = rest();
  Result<std::optional<Hours>> hours = Hours::parse(after);
  if (hours.ok()) advance(rest().size() - after.size());
  return hours;
}

Result<Lexer::Value> Lexer::take_value(std::string_view ends) {
  if (!begins_with_one_of(rest(), kQuotes)) return Value{std::string(take_before(ends))};
  DUNLIN_ASSIGN(const std::string_view text, within_quotes(rest()));
  advance(text.size() + 2);
  return Value{std::string(text), true};
}

// Saved texts rely on each of these ends: `pump.flow rate > 1` is a rule on one field, and
// `a+b > 1` is a filter on one field.
bool Lexer::ends_name(std::string_view text) const {
  if (text.empty() || kSigns.contains(text[0])) return true;
  if (place_ == Place::formula) return !is_formula_name_character(text[0]);
  if (place_ == Place::filter) return begins_with_one_of(text, " \t\n()");
  return begins_selector(text) || text.starts_with(" and ") || text.starts_with(" or ") ||
         text.starts_with(" missing for ") ||
         (text.starts_with(" missing") && trimmed(text) == "missing");
}

Result<Lexer::Name> Lexer::take_name(const Exists& exists) {
  struct Candidate {
    Name name;
    std::size_t size = 0;  // in the source
  };
  const std::string_view text = rest();
  const bool takes_quotes = place_ != Place::filter || begins_with_one_of(text, kQuotes);
  std::vector<Candidate> shorter;
  Candidate whole;
  Name& name = whole.name;
  while (whole.size < text.size()) {
    const std::string_view next = text.substr(whole.size);
    if (takes_quotes && kQuotes.contains(next[0]) &&
        (name.text.empty() || name.text.ends_with('.'))) {
      DUNLIN_ASSIGN(const std::string_view part, within_quotes(next));
      name.text += part;
      name.unquoted += '\'';
      whole.size += part.size() + 2;
      continue;
    }
    if (ends_name(next)) break;
    if (exists && begins_with_one_of(next, "-/") && name.unquoted.contains('.'))
      shorter.push_back(whole);
    name.text += next[0];
    name.unquoted += next[0];
    ++whole.size;
  }
  if (place_ == Place::rule)
    name = {std::string(trimmed(name.text)), std::string(trimmed(name.unquoted))};
  if (place_ == Place::formula && (!name.unquoted.contains('.') || name.text.ends_with('.')))
    return Name();
  const auto is_known = [&exists](const Candidate& each) { return exists(each.name.text); };
  if (!shorter.empty() && !is_known(whole)) {
    const auto known = std::find_if(shorter.rbegin(), shorter.rend(), is_known);
    if (known != shorter.rend()) whole = *known;
  }
  advance(whole.size);
  return std::move(whole.name);
}

}  // namespace dunlin::expression
