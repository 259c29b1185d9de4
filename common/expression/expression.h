#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/expression/hours.h"
#include "dunlin/result.h"

// The grammar of rules, filters and formulas (docs/reference/expressions.md). Each of them
// translates the syntax tree into its own form, and refuses the parts that it cannot evaluate.
namespace dunlin::expression {

// Where a text stands. That decides where a word without quotes ends, whether such a word after a
// sign is a value or a field, and which limits and clauses apply.
enum class Place : std::uint8_t { rule, filter, formula };

enum class Sign : std::uint8_t { less, less_or_equal, greater, greater_or_equal, equal, unequal };

struct TagTest {
  std::string key, value;  // the value "" stands for no such tag
  bool equal = true;
  bool operator==(const TagTest&) const = default;
};

struct Node {
  enum class Kind : std::uint8_t {
    // These have no argument.
    number,
    word,   // a value without quotes that is no number
    text,   // a value in quotes
    field,  // its name may be empty
    limit,
    // These have one argument.
    group,  // parentheses
    negate,
    abs,
    increase,   // of a field
    sum,        // of a field
    missing,    // of any value
    unchanged,  // of any value
    // These have two arguments.
    add,
    subtract,
    multiply,
    divide,
    min,
    max,
    ifnull,
    dew_point,
    compare,
    all,
    any,
  };

  Kind kind = Kind::number;
  std::size_t left = 0, right = 0;  // indexes of the arguments; a single argument is in both
  std::size_t begin = 0, end = 0;   // the node's bytes in the source, with its arguments
  // Whether the node is true or false. Only `all`, `any` and `group` have such arguments.
  bool is_truth = false;
  // A value or a name without its quotes, a sign as it was written, TABLE.COLUMN of a limit, or the
  // duration of `increase`, `sum` and `unchanged`. A number in a formula has none.
  std::string text = {};
  std::string unquoted = {};           // a field's name with one ' in place of each quoted part
  std::vector<TagTest> selector = {};  // of a field
  double number = 0;
  Sign sign = Sign::equal;  // of a comparison

  std::string_view in(std::string_view source) const { return source.substr(begin, end - begin); }
};

struct Tree {
  // The nodes in postfix order: those up to `root`, and then those of the condition after `until`.
  // The root of a rule or a filter is a truth.
  std::vector<Node> nodes;
  std::size_t root = 0;
  std::size_t depth = 0;            // of the deepest nesting
  std::string every, hold;          // the durations after `every` and `for`, or ""; see parse()
  std::optional<Hours> hours;       // only after a truth
  std::optional<std::string> zone;  // the word after `in`; only after a value

  bool has_until() const { return root + 1 < nodes.size(); }
};

// Names in a formula may contain - and /, so a field is the longest name that `Exists` knows. If
// it knows none, the field gets the longest one.
using Exists = std::function<bool(const std::string& name)>;

// Returns the tree of a text, or `invalid_argument` with advice. The caller checks the units of
// durations, because only some of them may be months or years. Thread-safe.
Result<Tree> parse(std::string_view source, Place place, const Exists& exists = {});

inline Error refusal(std::string why) {
  return {Errc::invalid_argument, std::move(why)};
}

}  // namespace dunlin::expression
