#pragma once

#include "common/rules/condition.h"
#include "common/series/corrections/correction.h"

namespace dunlin::rules {

// Holds a formula as an SQL expression. Each operand in it is a placeholder from mark_of().
struct ParsedFormula {
  struct Operand {
    enum class Kind { value, increase, unchanged };
    std::string name;  // STREAM.FIELD, without quotes
    std::vector<Condition::TagTest> selector = {};
    Kind kind = Kind::value;
    std::string length = {};  // the duration of `increase` or `unchanged`, as it was written
    bool in_celsius = false;  // the formula takes it for a temperature in °C
    bool may_rest = false;    // ifnull() replaces it while the sensor is silent
    std::size_t side = 0;     // operands of one side of a comparison have the same number
    std::string text = {};    // the name and the selector, as they were written
    bool renamed = false;     // `name` or `selector` differ from `text`
  };
  struct Side {
    std::string text, sql;
  };
  std::vector<Operand> operands;
  std::string sql;
  bool is_condition = false;
  std::vector<Side> sides;  // the compared values that have operands
  // The parts of each comparison as they were written. The sign "unchanged" precedes a duration.
  struct Comparison {
    std::string left, sign, right;
  };
  std::vector<Comparison> comparisons;
  std::string hold;  // the duration after `for`, or ""
  std::optional<Hours> hours;

  // Returns the mark of an operand's value, or with `test` that of its test `unchanged`.
  static std::string mark_of(std::size_t operand, bool test = false) {
    return (test ? "\2" : "\1") + std::to_string(operand) + "\3";
  }

  // Names may contain - and /, so an operand is the longest name that `exists` knows. If it knows
  // none, the operand gets the longest one. Operands have the present names that `corrections`
  // give them. Returns `invalid_argument` with advice.
  using Exists = std::function<bool(const std::string& name)>;
  static Result<ParsedFormula> parse(std::string_view text, const Exists& exists,
                                     const series::Corrections& corrections = {});
};

}  // namespace dunlin::rules
