#pragma once

#include <string>

#include "gateway/influxql/statement.h"

namespace dunlin::influxql {

struct Token {
  enum class Kind {
    end,
    word,       // a keyword or a name without quotes
    quoted,     // a name in double quotes
    text,       // in single quotes
    number,     // in `value`
    duration,   // in `value`
    parameter,  // $name
    symbol,     // such as ( or >=
    bad         // `text` says what is wrong
  };
  Kind kind = Kind::end;
  std::string text = {};  // without quotes and escapes
  Datum value = {};
  std::size_t at = 0;  // the offset in the query
};

// Splits a query into tokens, and skips blanks and comments. `query` must outlive it.
class Lexer {
 public:
  explicit Lexer(std::string_view query) : query_(query) { advance(); }

  const Token& token() const { return token_; }
  void advance();
  // Reads the regular expression that the current token `/` begins. Only the parser can tell it
  // from a division. Returns nothing, and stays in place, if it does not end.
  std::optional<std::string> take_pattern();
  // Returns a text such as "line 1, char 8" for the current token.
  std::string position() const;

 private:
  void skip_blanks();
  void read_quoted();
  void read_number();
  void read_duration();
  std::string_view take_while(bool (*belongs)(char));
  void refuse(std::string what);

  std::string_view query_;
  std::size_t at_ = 0;
  Token token_;
};

}  // namespace dunlin::influxql
