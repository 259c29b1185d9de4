#pragma once

#include "common/query/computed.h"
#include "gateway/formulas/pairing.h"

namespace dunlin::formulas {

using series::Snapshot;

// Gives the readers of this process their computed values. Call it before the first one opens.
void enable();

// Returns the field that STREAM.FIELD names in a stream or a computed value, or nothing. Has the
// errors of ComputedValues::find().
Result<std::optional<series::ChosenFields>> find_field(Snapshot& context, const std::string& name);
// Returns the error for a name that find_field() does not know, with a similar name.
Error unknown_field(const Snapshot& context, const std::string& name);
// Returns `invalid_argument` if an operand cannot use its field or its selector.
Result<void> check_operand(const Formula::Operand& operand, const series::ChosenFields& field);
// Returns `invalid_argument` if a function gets a wrong unit, or if `device` in a selector seems to
// mean a tag. Only saving checks that, because a device that comes later must not stop the formula
// for the others.
Result<void> check_for_saving(Snapshot& context, const Formula& formula);

// Lists the series that an operand selects. With `present`, their newest values are those that are
// not dated ahead, and `present` gets these. Only then does the snapshot note the question.
Result<Members> members_of(Snapshot& context, const Formula::Operand& operand,
                           const series::ChosenFields& field, std::vector<double>* present = {});
// Returns whether the series have the kind `amount`, or `invalid_argument` if only some have it.
Result<bool> are_amounts(Snapshot& context, const Formula::Operand& operand,
                         const series::ChosenFields& field, const Members& members);

// What a formula means with the present series and kinds of its operands.
struct Plan {
  enum class Role {
    level,    // each reading holds until the next one
    amount,   // each reading counts once, at its time
    counter,  // each step counts, spread over its pause
  };
  // What a part of the formula is.
  enum class Sort {
    constant,
    level,
    flow,    // a sum of amounts and increases, times levels; any two times of it add up
    amount,  // only whole periods of it add up, as with a daily fee
    ratio,   // nothing of it adds up
  };

  std::vector<Members> members;  // by operand
  std::vector<Role> roles;       // by operand
  std::vector<Sort> sorts;       // by node
  std::vector<Pair> pairs;
  std::string period;       // of its increases and sums, or ""
  bool linear = false;      // it has only sums and constant factors
  std::string misfit = {};  // why it lacks the pairs whose units do not fit, or ""

  Sort sort() const { return sorts.back(); }
  bool adds_up() const { return sort() == Sort::flow || sort() == Sort::amount; }
  bool holds() const { return period.empty() ? sort() == Sort::level : !adds_up(); }
};

// A formula without a comparison, whose operands are streams or other such values.
class Value final : public query::ComputedValue {
 public:
  static Result<std::unique_ptr<ComputedValue>> bind(Snapshot& context, const std::string& name,
                                                     const std::string& text);
  // Returns the value that a field belongs to, or null for the field of a stream.
  static const Value* of(const Snapshot& context, const series::ChosenFields& field) {
    return static_cast<const Value*>(query::ComputedValues::of(context, *field.stream));
  }

  // Has the errors of SeriesCursor and of pair_up(). The result lives as long as this object.
  Result<const Plan*> plan(Snapshot& context) const;
  Result<Traits> traits(Snapshot& context) const override;
  Result<std::unique_ptr<query::ComputedCursor>> open(Snapshot& context,
                                                      const query::SeriesRequest& request,
                                                      Use use) const override;

  Formula formula;
  std::vector<series::ChosenFields> fields;  // by operand

 private:
  void add_tags(const series::Catalog::Stream& of);
  Result<Plan> make_plan(Snapshot& context) const;

  int depth_ = 1;  // how many values build on each other in it
  mutable std::optional<Plan> plan_;
};

}  // namespace dunlin::formulas
