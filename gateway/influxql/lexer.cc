#include "gateway/influxql/lexer.h"

#include <algorithm>

#include "common/base/text/text.h"

namespace dunlin::influxql {

namespace {

bool is_digit(char c) {
  return c >= '0' && c <= '9';
}

bool is_letter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_' ||
         static_cast<unsigned char>(c) >= 0x80;
}

bool is_in_word(char c) {
  return is_letter(c) || is_digit(c);
}

bool is_blank(char c) {
  return c == ' ' || c == '\t' || c == '\n' || c == '\r';
}

}  // namespace

std::string_view Lexer::take_while(bool (*belongs)(char)) {
  const std::size_t begin = at_;
  while (at_ < query_.size() && belongs(query_[at_])) ++at_;
  return query_.substr(begin, at_ - begin);
}

void Lexer::refuse(std::string what) {
  token_.kind = Token::Kind::bad;
  token_.text = std::move(what);
}

void Lexer::skip_blanks() {
  while (true) {
    take_while(is_blank);
    const std::string_view rest = query_.substr(at_);
    if (rest.starts_with("--")) {
      at_ += std::min(rest.find('\n'), rest.size());
    } else if (rest.starts_with("/*") && rest.find("*/", 2) != rest.npos) {
      at_ += rest.find("*/", 2) + 2;
    } else {
      return;
    }
  }
}

void Lexer::advance() {
  skip_blanks();
  token_ = {.at = at_};
  if (at_ == query_.size()) return;
  const std::string_view rest = query_.substr(at_);
  if (rest[0] == '"' || rest[0] == '\'') return read_quoted();
  if (is_digit(rest[0]) || (rest[0] == '.' && rest.size() > 1 && is_digit(rest[1])))
    return read_number();
  if (rest[0] == '$') {
    at_ += 1;
    token_.text = take_while(is_in_word);
    if (token_.text.empty() && rest.starts_with("$\"")) read_quoted();
    if (token_.kind != Token::Kind::bad) token_.kind = Token::Kind::parameter;
    return;
  }
  if (is_letter(rest[0])) {
    token_.kind = Token::Kind::word;
    token_.text = take_while(is_in_word);
    return;
  }
  if (rest.starts_with("/*")) return refuse("the comment does not end");
  constexpr std::string_view kPairs[] = {"::", "!=", "<>", "<=", ">=", "=~", "!~"};
  token_.kind = Token::Kind::symbol;
  token_.text = rest.substr(0, std::ranges::count(kPairs, rest.substr(0, 2)) > 0 ? 2 : 1);
  at_ += token_.text.size();
}

void Lexer::read_quoted() {
  const char quote = query_[at_++];
  token_.kind = quote == '"' ? Token::Kind::quoted : Token::Kind::text;
  while (at_ < query_.size() && query_[at_] != '\n') {
    char c = query_[at_++];
    if (c == quote) return;
    if (c == '\\' && at_ < query_.size()) {
      c = query_[at_++];
      if (c != 'n' && c != '\\' && c != '"' && c != '\'')
        return refuse("a backslash may stand only before n, a quote or a backslash");
      if (c == 'n') c = '\n';
    }
    token_.text += c;
  }
  refuse("the quote is not closed");
}

void Lexer::read_number() {
  take_while(is_digit);
  if (at_ < query_.size() && is_letter(query_[at_])) return read_duration();
  if (at_ < query_.size() && query_[at_] == '.') {
    at_ += 1;
    take_while(is_digit);
  }
  token_.kind = Token::Kind::number;
  token_.text = query_.substr(token_.at, at_ - token_.at);
  if (const auto integer = number_from<std::int64_t>(token_.text)) {
    token_.value = Datum::of_integer(*integer);
  } else if (const auto real = number_from<double>(token_.text)) {
    token_.value = Datum::of_real(*real);
  } else {
    refuse("the number is too large");
  }
}

void Lexer::read_duration() {
  constexpr std::int64_t kSecond = 1'000'000'000;
  constexpr std::pair<std::string_view, std::int64_t> kUnits[] = {{"ns", 1},
                                                                  {"u", 1000},
                                                                  {"µ", 1000},
                                                                  {"ms", 1'000'000},
                                                                  {"s", kSecond},
                                                                  {"m", 60 * kSecond},
                                                                  {"h", 3600 * kSecond},
                                                                  {"d", 86400 * kSecond},
                                                                  {"w", 7 * 86400 * kSecond}};
  std::int64_t total = 0;
  for (at_ = token_.at; at_ < query_.size() && is_digit(query_[at_]);) {
    std::optional<std::int64_t> count = number_from<std::int64_t>(take_while(is_digit));
    const auto unit = std::ranges::find(kUnits, take_while(is_letter),
                                        [](const auto& each) { return each.first; });
    if (unit == std::end(kUnits))
      return refuse("invalid duration; the units are ns, u, ms, s, m, h, d and w");
    if (!count || __builtin_mul_overflow(*count, unit->second, &*count) ||
        __builtin_add_overflow(total, *count, &total))
      return refuse("the duration is longer than 292 years");
  }
  token_.kind = Token::Kind::duration;
  token_.text = query_.substr(token_.at, at_ - token_.at);
  token_.value = Datum::of_integer(total);
}

std::optional<std::string> Lexer::take_pattern() {
  std::string pattern;
  for (std::size_t at = at_; at < query_.size() && query_[at] != '\n'; ++at) {
    if (query_[at] == '/') {
      at_ = at + 1;
      advance();
      return pattern;
    }
    if (query_[at] == '\\' && at + 1 < query_.size() && query_[++at] != '/') pattern += '\\';
    pattern += query_[at];
  }
  return std::nullopt;
}

std::string Lexer::position() const {
  const std::string_view before = query_.substr(0, token_.at);
  return "line " + std::to_string(std::ranges::count(before, '\n') + 1) + ", char " +
         std::to_string(before.size() - (before.rfind('\n') + 1) + 1);
}

}  // namespace dunlin::influxql
