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
