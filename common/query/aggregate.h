#pragma once

#include <memory>

#include "common/query/series_names.h"
#include "common/series/rollups/totals.h"

// The aggregates of SQL, InfluxQL, /v1/series, charts and export. Each file in aggregates/ defines
// some. CONTRIBUTING.md, "Add an aggregate", shows how.
namespace dunlin::query {

// The most memory that the accumulators of a query take, which is 8 million numbers.
inline constexpr std::size_t kAccumulatorBytesMax = 64'000'000;

// Computes one aggregate of one field in one bucket, over all series of a group. It gets only the
// calls that its AggregateType::Input names, and at least one of them.
class Accumulator {
 public:
  // How much a counter has risen in the bucket.
  struct Rise {
    double amount = 0, micros = 0;
    std::uint8_t decimals = 0;  // of the amount, or kNoDecimals
  };

  virtual ~Accumulator() = default;
  virtual void add(std::span<const double> /*numbers*/) {}
  // Takes numbers that retention has deleted. Returns false if it needs to know more of them.
  virtual bool merge(const Moments& /*numbers*/) { return false; }
  virtual void hold(const Datum& /*value*/, double /*micros*/) {}
  virtual void rise(const Rise& /*of_one_series*/) {}
  virtual Value finish() = 0;  // runs once, last, unless merge() has returned false

  std::size_t bytes = 0;  // what it has allocated
};

// The values that hold in one bucket, weighted by time.
struct Held {
  double base = 0;         // the first number; a constant then has no area, and stays exact
  double area = 0;         // each number less `base`, times the microseconds for which it holds
  double micros = 0;       // for which a number holds
  double word_micros = 0;  // for which a word holds

  // Adds a word, or numbers that have this much area above `number`.
  void add(std::optional<double> number, double length, double area_above = 0) {
    if (!number) {
      word_micros += length;
      return;
    }
    if (micros == 0 && std::isfinite(*number)) base = *number;
    area += (*number - base) * length + area_above;
    micros += length;
  }
};

struct AggregateType {
  // What the aggregate is computed from.
  enum class Input {
    totals,  // count, min, max and sum, which all rollups have
    first,
    last,
    numbers,   // Accumulator::add() in any order; this also makes a function like SQL's avg()
    weighted,  // Held, which all rollups of ordered values have
    states,    // Accumulator::hold() of each value
    counter,   // Accumulator::rise()
    by_kind,   // only auto_aggregate()
  };
  // What a previous or linear fill shows in a bucket without readings.
  enum class Filled { null, value, zero };
  // Returns null for an invalid argument.
  using Make = std::unique_ptr<Accumulator> (*)(const std::string& argument);

  std::string name;
  std::string title;  // in the menu of charts; "" leaves it out
  Input input;
  Make make = nullptr;                          // for numbers, states and counters
  Value (*of_totals)(const Totals&) = nullptr;  // for Input::totals
  Value (*of_held)(const Held&) = nullptr;      // for Input::weighted
  Filled filled = Filled::null;
  bool linear = true;         // whether a straight line between two values makes sense for it
  std::string argument = {};  // an example; "" if it takes none

  std::string usage() const { return argument.empty() ? name : name + "(" + argument + ")"; }
};
using AggregateTypes = std::vector<AggregateType>;

template <typename State>
std::unique_ptr<Accumulator> make_accumulator(const std::string& /*argument*/) {
  return std::make_unique<State>();
}

const AggregateTypes& aggregate_types();
std::string aggregate_names();  // returns a list for people

// An aggregate with its argument.
struct Aggregate {
  const AggregateType* type;
  std::string argument = {};

  std::unique_ptr<Accumulator> accumulator() const { return type->make(argument); }
  bool is_auto() const { return type->input == AggregateType::Input::by_kind; }
  // Returns whether it lets each value hold until the next one.
  bool holds() const {
    return type->input == AggregateType::Input::weighted ||
           type->input == AggregateType::Input::states;
  }
};
// Returns the aggregate `auto`, which AggregateScan replaces with the one for a field's kind. It is
// not among aggregate_types().
Aggregate auto_aggregate();
// Returns the aggregate for values of a kind that do not hold, such as the rows of a view.
Aggregate aggregate_for(FieldKind kind);
// Parses a name such as "increase", "auto", "median", "percentile(95)" or "duration(open)".
Result<Aggregate> parse_aggregate(std::string_view text);

}  // namespace dunlin::query
