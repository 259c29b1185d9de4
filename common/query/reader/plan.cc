// The end of step 3 of reader.h: chooses a faster way for a statement that is ready to run.
#include <utility>

#include "common/query/plan/planner.h"
#include "common/query/reader/reader.h"

namespace dunlin::query {

// The plain statement gives the same answer, so it stays after any error.
Result<void> Reader::Impl::choose_way(Types& types, const RewrittenSql& rewritten,
                                      std::span<const Value> parameters, const FindColumn& find,
                                      Prepared& prepared) {
  const sql::Tree& tree = types.trees().statement();
  if (read_only_the_ends(tree, prepared) || keeps_plain_rows) return {};
  const std::string& sql = rewritten.statement.empty() ? tree.sql() : rewritten.statement;
  const Result<void> planned =
      rewritten.statement.empty() && rewritten.views.empty()
          ? use_plans(types, view_finder(), parameters, prepared)
          : plan_rewritten(sql, rewritten.views, parameters, find, prepared);
  return planned.ok() ? planned : drop_plans();
}

// Lets SELECT min(time), max(time) read two readings in place of all.
bool Reader::Impl::read_only_the_ends(const sql::Tree& tree, Prepared& prepared) {
  const auto has_readings = [this](const std::string& table) {
    if (table == "samples") return true;
    return catalog->tables().contains(table) || catalog->tables().contains("stream_" + table);
  };
  const std::optional<std::string> faster = from_both_ends(tree, has_readings);
  if (!faster) return false;
  Result<storage::Statement> statement = prepare_one(db, *faster);
  if (!statement.ok()) return false;
  prepared.statement = *std::move(statement);
  return true;
}

// The rewrites have added texts and no nodes, so the planner parses their result.
Result<void> Reader::Impl::plan_rewritten(const std::string& sql, const ViewTexts& changed_views,
                                          std::span<const Value> parameters, const FindColumn& find,
                                          Prepared& prepared) {
  const FindView find_view = [&, shared = view_finder()](const std::string& name) {
    const auto changed = changed_views.find(name);
    return changed == changed_views.end() ? shared(name) : &changed->second;
  };
  DUNLIN_ASSIGN(sql::Tree tree, sql::Tree::statement(sql));
  DUNLIN_ASSIGN(const StatementTrees trees, StatementTrees::with_views(std::move(tree), find_view));
  Types types(trees, parameters, FindColumn(std::cref(find)));
  return use_plans(types, find_view, parameters, prepared);
}

Result<void> Reader::Impl::use_plans(Types& types, const FindView& find_view,
                                     std::span<const Value> parameters, Prepared& prepared) {
  const std::string& sql = types.trees().statement().sql();
  DUNLIN_ASSIGN(plan::PlannedSql planned, plan::plan_statement(types, parameters, db, plans));
  if (plans.all.empty()) return {};

  for (const auto& [name, text] : planned.sql.views) unplanned_views[name] = *find_view(name);
  if (!planned.sql.views.empty()) DUNLIN_TRY(replace_views(planned.sql.views));
  DUNLIN_ASSIGN(prepared.statement,
                db.compile(planned.sql.statement.empty() ? sql : planned.sql.statement));
  prepared.direct = std::move(planned.direct);
  return {};
}

// Makes the connection ready for a user's own text again.
Result<void> Reader::Impl::drop_plans() {
  plans.all.clear();
  if (unplanned_views.empty()) return {};
  return replace_views(std::exchange(unplanned_views, {}));
}

}  // namespace dunlin::query
