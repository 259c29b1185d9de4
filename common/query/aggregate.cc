#include "common/query/aggregate.h"

#include "common/query/aggregates/list.h"

namespace dunlin::query {

#define DUNLIN_DECLARE(file) AggregateTypes file##_aggregates();
DUNLIN_FOR_EACH_AGGREGATE_FILE(DUNLIN_DECLARE)
#undef DUNLIN_DECLARE

const AggregateTypes& aggregate_types() {
  static const AggregateTypes types = [] {
    AggregateTypes all;
#define DUNLIN_ADD(file) std::ranges::move(file##_aggregates(), std::back_inserter(all));
    DUNLIN_FOR_EACH_AGGREGATE_FILE(DUNLIN_ADD)
#undef DUNLIN_ADD
    return all;
  }();
  return types;
}

std::string aggregate_names() {
  std::string text;
  for (const AggregateType& type : aggregate_types())
    text += (text.empty() ? "" : &type == &aggregate_types().back() ? " or " : ", ") + type.usage();
  return text;
}

Aggregate auto_aggregate() {
  static const AggregateType type{
      .name = "auto", .title = "", .input = AggregateType::Input::by_kind};
  return {&type};
}

Aggregate aggregate_for(FieldKind kind) {
  constexpr const char* kByKind[] = {"mean", "mean", "increase", "circular_mean", "last", "sum"};
  return *parse_aggregate(kByKind[static_cast<std::size_t>(kind)]);
}

Result<Aggregate> parse_aggregate(std::string_view text) {
  if (text == "auto") return auto_aggregate();
  const std::size_t open = text.ends_with(')') ? text.find('(') : text.npos;
  for (const AggregateType& type : aggregate_types()) {
    if (type.name != text.substr(0, open) || type.argument.empty() != (open == text.npos)) continue;
    if (type.argument.empty()) return Aggregate{&type};
    const Aggregate found{&type, std::string(text.substr(open + 1, text.size() - open - 2))};
    if (!found.argument.empty() && found.accumulator() != nullptr) return found;
  }
  return {Errc::invalid_argument,
          "'" + std::string(text) + "' is not an aggregate; use " + aggregate_names()};
}

}  // namespace dunlin::query
