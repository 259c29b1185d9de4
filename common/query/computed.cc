#include "common/query/computed.h"

#include "common/series/metadata.h"

namespace dunlin::query {

namespace {

ComputedValues::Bind bind_formula = nullptr;

}  // namespace

void ComputedValues::enable(Bind bind) {
  bind_formula = bind;
}

Result<bool> ComputedValues::read(storage::Connection& db, const std::string& schema) {
  if (bind_formula == nullptr) return false;
  DUNLIN_ASSIGN(const std::int64_t exists,
                db.query_integer("SELECT count(*) FROM " + schema +
                                 ".sqlite_schema WHERE name = 'fleet_settings'"));
  std::map<std::string, std::string> saved;
  if (exists > 0) {
    DUNLIN_ASSIGN(storage::Statement select,
                  db.prepare("SELECT key, value FROM " + schema +
                                 ".fleet_settings WHERE scope = ? AND value NOT NULL"
                                 " AND key GLOB '[a-z_]*' AND key NOT GLOB '*[^a-z_0-9]*'",
                             std::string(kFormulaScope)));
    DUNLIN_FOR_EACH_ROW(select) {
      saved.emplace(select.text(0), select.text(1));
    }
  }
  return std::exchange(formulas_, saved) != saved;
}

Result<const ComputedValue*> ComputedValues::find(Snapshot& context, const std::string& name) {
  constexpr int kDepthMax = 8;
  constexpr std::size_t kUnsavedMax = 100;
  ComputedValues* const all = context.computed;
  if (all == nullptr || bind_formula == nullptr || context.catalog->streams().contains(name))
    return nullptr;
  if (const auto known = all->bound_.find(name); known != all->bound_.end())
    return known->second.get();
  const auto saved = all->formulas_.find(name);
  const bool is_saved = saved != all->formulas_.end();
  if (!is_saved && !name.starts_with(kFormulaSign)) return nullptr;
  if (all->depth_ == kDepthMax)
    return {Errc::invalid_argument, "computed values read each other in a circle"};
  if (all->bound_.size() >= all->formulas_.size() + kUnsavedMax)
    return {Errc::too_large, "a query has at most 100 formulas"};
  ++all->depth_;
  auto bound = bind_formula(context, name, is_saved ? saved->second : name.substr(1));
  --all->depth_;
  if (bound.ok()) return (all->bound_[name] = *std::move(bound)).get();
  if (is_saved && context.catalog->scope().is_limited()) return nullptr;
  if (!is_saved || all->depth_ > 0) return bound.error();
  return {Errc::invalid_argument, "in the formula of " + name + ", " + bound.error().context};
}

const ComputedValue* ComputedValues::of(const Snapshot& context, const Catalog::Stream& stream) {
  if (context.computed == nullptr || !stream.shapes.empty()) return nullptr;
  const auto found = context.computed->bound_.find(stream.declared);
  return found == context.computed->bound_.end() ? nullptr : found->second.get();
}

Result<ChosenFields> choose_fields(Snapshot& context, const std::string& stream,
                                   const std::vector<std::string>& names) {
  DUNLIN_ASSIGN(const ComputedValue* const computed, ComputedValues::find(context, stream));
  return computed != nullptr ? series::choose_fields(computed->stream, names)
                             : series::choose_fields(*context.catalog, stream, names);
}

Result<void> default_to_own_zone(Snapshot& context, SeriesRequest& request) {
  DUNLIN_ASSIGN(const ComputedValue* const computed, ComputedValues::find(context, request.stream));
  if (computed == nullptr || computed->zone.empty() || request.local || request.bucket == 0)
    return {};
  DUNLIN_ASSIGN(const TimeZone zone, TimeZone::from(computed->zone));
  request.set_zone(zone);
  return {};
}

}  // namespace dunlin::query
