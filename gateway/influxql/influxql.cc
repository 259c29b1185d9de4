#include "gateway/influxql/influxql.h"

#include "gateway/influxql/session.h"

namespace dunlin::influxql {

namespace {

Result<void> run_statement(const Statement& statement, Session& session) {
  if (statement.deletes()) return invalid("this caller cannot delete");
  if (statement.changes()) return invalid("this caller cannot change retention policies");
  if (statement.kind == Statement::Kind::create_database) {
    if (session.request.created == nullptr) return {};
    return session.request.created->add(session.request.client, statement.database);
  }
  DUNLIN_TRY(statement.kind == Statement::Kind::select ? run_select(statement, session)
                                                       : run_show(statement, session));
  // A regular expression that ran out of time has given a void answer.
  return session.check_time();
}

}  // namespace

Result<void> CreatedDatabases::add(const std::string& client, const std::string& name) {
  constexpr std::size_t kNamesMax = 100, kBytesMax = 255;
  if (name.empty() || name.size() > kBytesMax)
    return invalid("the name of a database has 1 to 255 bytes");
  const std::lock_guard lock(mutex_);
  std::vector<std::string>& own = names_[client];
  std::erase(own, name);
  if (own.size() == kNamesMax) own.erase(own.begin());
  own.push_back(name);
  return {};
}

void CreatedDatabases::remove(const std::string& name) {
  const std::lock_guard lock(mutex_);
  for (auto& each : names_) std::erase(each.second, name);
}

std::vector<std::string> CreatedDatabases::names(const std::string& client) const {
  const std::lock_guard lock(mutex_);
  std::vector<std::string> all;
  for (const std::string& owner : std::set<std::string>{std::string(), client}) {
    if (const auto found = names_.find(owner); found != names_.end())
      all.insert(all.end(), found->second.begin(), found->second.end());
  }
  return all;
}

bool run(std::span<const Statement> statements, const Request& request, series::Snapshot& context,
         Writer& out, bool failed) {
  bool expired = false;
  Session session{request, context, out, [&] {
                    expired = expired || context.expired();
                    return expired;
                  }};
  for (const Statement& statement : statements) {
    out.begin_statement(statement.zone);
    context.read_set = {};
    const Result<void> done = failed ? invalid("not executed") : run_statement(statement, session);
    failed = !done.ok();
    const bool warns = !failed && request.warnings && statement.kind == Statement::Kind::select;
    out.end_statement(failed ? done.error().context : "",
                      warns ? request.warnings() : std::exchange(session.show_warnings, {}));
  }
  return failed;
}

}  // namespace dunlin::influxql
