#pragma once

#include <limits>
#include <span>

#include "common/rules/condition.h"
#include "common/series/corrections/correction.h"

// Formulas such as `increase(meter.kwh, 1h) * price.euros` (docs/reference/formulas.md).
// docs/internals/formulas.md says how the files of this folder work together.
namespace dunlin::formulas {

// Stands for a missing number, and for a comparison that cannot be decided.
inline constexpr double kNoValue = std::numeric_limits<double>::quiet_NaN();

using expression::refusal;

struct Formula {
  struct Operand {
    enum class Kind { value, increase, sum, unchanged };
    std::string name;  // STREAM.FIELD, without quotes
    std::vector<rules::Condition::TagTest> selector = {};
    Kind kind = Kind::value;
    std::string length = {};  // the duration of the other kinds, as it was written
    bool in_celsius = false;  // the formula takes it for a temperature in °C
    bool may_rest = false;    // ifnull() replaces it while the sensor is silent
    std::size_t node = 0;     // that of its value; the next one is the test of `unchanged`
    std::size_t side = 0;     // operands of one side of a comparison have the same number, from 1
    std::string text = {};    // the name and the selector, as they were written
    std::size_t begin = 0;    // of `text` in the formula
  };
  enum class Op {
    number,
    input,  // the caller gives its value
    negate,
    abs,
    add,
    subtract,
    multiply,
    divide,
    min,
    max,
    ifnull,
    dew_point,
    // The results of the others are 1 or 0.
    less,
    at_most,
    equal,
    unequal,
    all,
    any,
  };
  struct Node {
    Op op;
    std::size_t left = 0, right = 0;  // an operator with one argument has it twice
    double number = 0;
    bool is_leaf() const { return op <= Op::input; }
  };
  struct Side {
    std::string text;
    std::size_t node;
  };
  // The parts of a comparison as they were written. The sign "unchanged" precedes a duration.
  struct Comparison {
    std::string left, sign, right;
  };

  std::vector<Node> nodes;  // each follows its arguments, so the last one is the whole formula
  std::vector<Operand> operands;
  std::string zone;  // of a value: the one after `in`, or ""

  // Only a condition has these members.
  bool is_condition = false;
  std::vector<Side> sides;  // the compared values that have operands
  std::vector<Comparison> comparisons;
  std::string every, hold;  // the durations after `every` and `for`, or ""
  std::optional<expression::Hours> hours;

  bool has(Op op) const { return std::ranges::count(nodes, op, &Node::op) > 0; }
  // Computes the value of each node from those of the inputs, and returns the last one. Nodes for
  // which `given` is not 0 count as inputs, too. A result that is not finite becomes kNoValue.
  double compute(std::span<double> values, std::span<const char> given = {}) const;

  // `exists` splits names from arithmetic. Operands have the present names that `corrections` give
  // them. Returns `invalid_argument` with advice.
  using Exists = expression::Exists;
  static Result<Formula> parse(std::string_view text, const Exists& exists,
                               const series::Corrections& corrections = {});
  // Parses a formula without knowing the streams. It may then split the names wrongly.
  static Result<Formula> outline(std::string_view text);
};

}  // namespace dunlin::formulas
