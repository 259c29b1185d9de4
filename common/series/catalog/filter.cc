#include "common/series/catalog/filter.h"

#include <algorithm>
#include <set>
#include <utility>

#include "common/base/text/text.h"
#include "common/core/log/import_marks.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/log/stream_quota.h"
#include "common/core/log/summary_stream.h"

namespace dunlin::series {

namespace {

// Returns whether a limited client may read a stream. Reports quote the fleet's rules and settings.
bool is_for_customers(std::string_view stream) {
  if (stream == kRepeatMarks || stream == kImportMarks) return true;
  return !is_internal_stream(summarised_stream(stream));
}

}  // namespace

Result<void> CatalogFilter::narrow(storage::Connection& db, const std::string& sql,
                                   const Corrections& corrections) {
  constexpr std::int64_t kManyDefinitions = 500;
  // Which definitions exceed a node's quota depends on all of them. So we may skip some only if
  // all surely fit. A field takes at least six bytes, so `cost` is at least definition_cost().
  const char* const may_skip =
      "SELECT max(n) > ?1 AND max(cost) <= ?2 FROM (SELECT count(*) AS n,"
      " sum(256 + 17 * length(definition)) AS cost FROM streams GROUP BY node)";
  const auto quota = static_cast<std::int64_t>(kOriginDefinitionsMax);
  DUNLIN_ASSIGN(storage::Statement select, db.prepare(may_skip, kManyDefinitions, quota));
  DUNLIN_TRY(select.step());
  if (select.integer(0) == 0) return {};

  // Definitions have the names under which they were written. The SQL may instead have a name
  // with marked capitals, or the new name of a renamed stream.
  std::string mentions = lower(sql);
  std::string unmarked = mentions;
  if (std::erase(unmarked, '^') > 0) mentions += " " + unmarked;
  for (const Correction& correction : corrections) {
    if (correction.action != Correction::Action::rename_stream) continue;
    for (const std::string& former : correction.streams) mentions += " " + lower(former);
  }
  mentions_ = std::move(mentions);
  return {};
}

bool CatalogFilter::wants(const DefinitionRow& row) const {
  if (scope_.is_limited() && !is_for_customers(row.stream())) return false;
  // Any query may need the marks of repeated readings for its warnings.
  if (!mentions_ || row.stream() == kRepeatMarks) return true;
  return mentions_->find(lower(summarised_stream(row.stream()))) != std::string::npos;
}

void CatalogFilter::hide_foreign_fields(Catalog::Shape& shape) const {
  if (!scope_.is_limited()) return;
  std::set<int> visible;
  const auto is_in_scope = [this](const std::string& node) { return scope_.has(node); };
  for (const Catalog::Step& step : shape.steps) {
    const std::vector<std::string>& nodes = step.correction->nodes;  // empty: all devices
    if (nodes.empty() || std::ranges::any_of(nodes, is_in_scope))
      visible.insert(step.fields.begin(), step.fields.end());
  }
  for (std::size_t i = shape.as_written().size(); i < shape.fields.size(); ++i) {
    if (!visible.contains(static_cast<int>(i))) shape.fields[i].name = "";
  }
}

}  // namespace dunlin::series
