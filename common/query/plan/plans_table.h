#pragma once

#include <memory>
#include <string>

#include "common/query/columns/totals_cache.h"
#include "common/query/plan/column_plan.h"

// The virtual table through which SQLite reads the batches of a plan:
//
//   pragma_batches(place of the plan, its arguments ...)
//
// It has some dozens of columns of each type, so that a plan's columns keep the affinity and the
// collation of plain rows. `=`, IS and IN on a tag or a device narrow the scan, as they do there.
// The table does not exist while there are no plans, which is when a user's own text compiles.

namespace dunlin::query::plan {

// No stream and no shared table can have a name with this prefix.
inline constexpr char kPlansTable[] = "pragma_batches";
inline constexpr std::size_t kArgumentsMax = 14;

// The plans of the running statement.
struct Plans {
  series::Snapshot* context = nullptr;
  std::vector<ColumnPlan> all = {};
  std::shared_ptr<TotalsCache> cache = {};  // keeps it alive between the scans
};

// `plans` must outlive the connection of its context.
Result<void> register_plans_table(Plans& plans);

// `label` is a TEXT that can narrow the scan, and `renamed_device` also has the devices' collation.
enum class SlotType : std::uint8_t { label, renamed_device, text, integer, real, numeric, none };
// Returns the type for one that a column declares.
SlotType slot_type_of(std::string_view declared);
// Returns a column of the table that is not `taken`, or nothing if the type has no more.
std::optional<int> free_slot(SlotType type, std::span<const int> taken);
std::string slot_name(int column);

}  // namespace dunlin::query::plan
