#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/expression/expression.h"

namespace dunlin::expression {

// Cuts the tokens off a text, which must outlive it. The parser asks for the kind of token that it
// expects, because `-5`, `for` and `a/b` can each be a name. A `take` function also skips the
// blanks after its token, and takes nothing if the text goes on otherwise.
class Lexer {
 public:
  Lexer(std::string_view source, Place place);

  std::string_view rest() const { return source_.substr(position_); }
  std::size_t position() const { return position_; }    // of the next token
  std::size_t token_end() const { return token_end_; }  // of the last one

  // Returns the rest, with the digits that stand directly before it.
  std::string_view rest_with_digits() const;
  // Returns the whole text, with what take_duration() has returned for durations in words.
  std::string respelt() const { return respelt_ + std::string(source_.substr(respelt_end_)); }

  bool take(std::string_view symbol);
  bool take_keyword(std::string_view keyword);
  // Takes a run of the characters < > = !.
  std::string_view take_sign();
  // Takes all before the first of these characters, and returns it without blanks at its end.
  std::string_view take_before(std::string_view ends);
  // Takes a function's name and the parenthesis after it, and returns the name.
  std::string_view take_function();
  // Takes a number of a formula, unless it is the beginning of a name.
  std::optional<double> take_number();
  // Takes a number and its unit, and returns them without blanks. A unit in words becomes brief.
  std::string take_duration();
  Result<std::optional<Hours>> take_hours();

  struct Value {
    std::string text;
    bool is_quoted = false;
  };
  // Takes a text in quotes, or else a word before one of `ends`.
  Result<Value> take_value(std::string_view ends);

  struct Name {
    std::string text, unquoted;  // as in Node
  };
  // Takes the name of a field, which in a formula is STREAM.FIELD. Its parts between dots may have
  // quotes. `unquoted` is empty if there is no name.
  Result<Name> take_name(const Exists& exists);

 private:
  std::string_view advance(std::size_t size);
  bool ends_name(std::string_view text) const;

  std::string_view source_;
  Place place_;
  std::size_t position_ = 0, token_end_ = 0;
  std::string respelt_;  // stands for the source up to `respelt_end_`
  std::size_t respelt_end_ = 0;
};

}  // namespace dunlin::expression
