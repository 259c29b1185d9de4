#pragma once

#include "common/series/catalog.h"
#include "gateway/formulas/formula.h"

namespace dunlin::formulas {

// One series of an operand or of a result.
struct Member {
  std::string node, device;  // both are "" in a view without devices
  Tags tags;
  const series::Catalog::Log* log = nullptr;  // lives as long as the transaction; null in a view
  UtcMicros newest = 0;                       // the time of its newest value
  std::string unit = {};                      // as people see it; "" if it is unknown

  std::string key() const { return node + tags_json(tags); }
};
using Members = std::vector<Member>;

// A series of the result, which combines one series of each operand.
struct Pair : Member {
  static constexpr std::size_t kAbsent = SIZE_MAX;  // an operand in ifnull() has no such series
  std::vector<std::size_t> members = {};            // by operand
};

// Returns the tag that a key of a selector names, or "" for the device.
std::string tag_of(const std::string& key);
// Returns whether the selector of an operand allows a series.
bool selects(const Formula::Operand& operand, const Member& member, const series::Catalog& catalog);

// Combines the selected series of the operands (docs/reference/formulas.md, "Several sensors").
// Leaves out a device on which nothing says which belong together. If that leaves no pair, returns
// `invalid_argument` or `too_large`.
Result<std::vector<Pair>> pair_up(const Formula& formula, std::span<const Members> by_operand);
// Returns the operands that meet those of other devices, only because one device alone has them.
std::vector<std::size_t> lone_operands(const Formula& formula, std::span<const Members> by_operand);

}  // namespace dunlin::formulas
