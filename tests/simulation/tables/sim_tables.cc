#include "tests/simulation/tables/sim_tables.h"

#include <nlohmann/json.hpp>
#include <sstream>

#include "common/query/sql/statement.h"
#include "common/tables/service/change_reader.h"

namespace dunlin::simulation {

std::string dump_tables(const std::function<std::string(const std::string& sql)>& query) {
  std::istringstream names(query(
      "SELECT group_concat(name, ' ') FROM (SELECT name FROM sqlite_schema WHERE type = 'table'"
      " AND name NOT GLOB 'dunlin_*' AND name NOT GLOB 'fleet_*'"
      " AND name NOT IN ('conflicts', 'kv') ORDER BY name)"));
  std::string all;
  for (std::string table; names >> table;) {
    const std::string columns = " FROM pragma_table_info('" + table + "')";
    const std::string row =
        query("SELECT group_concat('quote(' || name || ')', '||'' ''||')" + columns);
    all += " " + table + "(" + query("SELECT group_concat(name)" + columns) + ") " +
           query("SELECT group_concat(row) FROM (SELECT " + row + " AS row FROM " + table +
                 " ORDER BY 1)");
  }
  return all;
}

SimTables::SimTables(Cluster& cluster, std::size_t index, bool roles)
    : cluster_(cluster), index_(index), roles_(roles) {
  node().on_crash = [this] {
    feed_.reset();
    acknowledged_ = nullptr;
    wrote_ = false;
  };
}

void SimTables::on_output(const replication::Output& output) {
  if (const auto* changed = std::get_if<replication::Changed>(&output)) {
    entry_ = changed->seq;
    work_soon();
  } else if (std::holds_alternative<replication::TablesBehind>(output)) {
    behind_ = true;
    work_soon();
  }
}

std::optional<tables::Role> SimTables::role_of(const NodeId& author, ByteView certificate) {
  if (!roles_) return tables::Role::fleet_operator;
  const replication::ReplicaOptions& own = node().options().replica;
  const Result<Admitted> says =
      own.admission->examine(author == node().id() ? ByteView(own.certificate) : certificate);
  if (!says.ok()) return std::nullopt;
  return says->gateway ? tables::Role::fleet_operator : tables::Role::agent;
}

void SimTables::work_soon() {
  if (std::exchange(scheduled_, true)) return;
  cluster_.after(Duration(cluster_.random().below(3000)), [this] {
    scheduled_ = false;
    work();
  });
}

bool SimTables::work() {
  if (!node().up() || node().store() == nullptr) return false;
  node().run(cluster_.now());  // an idle node's clock stands still until then
  const Result<void> done = step();
  if (done.ok()) return !acknowledged_;
  cluster_.on_problem(node().client_id() + "'s tables: " + done.error().message());
  feed_.reset();
  return false;
}

Result<void> SimTables::step() {
  if (acknowledged_) {
    if (!entry_) return {};
    const std::function<void()> acknowledged = std::exchange(acknowledged_, nullptr);
    wrote_ = *entry_ > 0;
    if (wrote_) DUNLIN_TRY(feed_->tables().commit(*entry_));
    wrote_ ? acknowledged() : feed_->tables().roll_back();
  }
  const LogId self{node().id(), node().replica().epoch(), kTablesTrack};
  if (!feed_ || feed_->self() != self) {
    feed_.reset();
    DUNLIN_ASSIGN(feed_,
                  tables::TableFeed::open({.data_dir = node().store()->data_dir(),
                                           .self = self,
                                           .gateway = index_ < cluster_.gateways(),
                                           .now = [this] { return node().moment().utc; },
                                           .random = [this] { return cluster_.random().next(); },
                                           .role_of = std::bind_front(&SimTables::role_of, this)}));
    behind_ = true;
  }
  // Delete the log entries that a snapshot has replaced before applying the log to the tables. A
  // real node may also do these steps in this order.
  DUNLIN_ASSIGN(const auto obsolete,
                node().store()->obsolete_segments(node().options().replica.role));
  if (!obsolete.empty())
    node().step(replication::Retire{obsolete, replication::Retire::Reason::compacted});
  if (const Instant minute_ago = cluster_.now() - std::chrono::minutes(1); scanned_ < minute_ago) {
    scanned_ = cluster_.now();
    feed_->rescan();
    behind_ = wrote_ = true;
  }
  if (std::exchange(behind_, false)) DUNLIN_TRY(feed_->poll());
  for (bool more = true; more;) {
    DUNLIN_ASSIGN(more, feed_->step());
  }
  DUNLIN_TRY(feed_->complete_own({}));
  DUNLIN_ASSIGN(const tables::Written repeated, feed_->tables().repeat());
  if (repeated.op) append(repeated, [] {});
  // Write a snapshot of this node's table changes step by step. Sometimes stop early, so that
  // writes and faults happen while the snapshot is incomplete.
  while (compacts && feed_->is_built() && wrote_ && !acknowledged_ &&
         cluster_.random().below(8) != 0) {
    DUNLIN_ASSIGN(const tables::Written written, feed_->tables().compact({.bytes_min = 1000}));
    wrote_ = feed_->tables().compacting();
    if (written.op) append(written, [] {});
  }
  return {};
}

void SimTables::append(const tables::Written& written, std::function<void()> acknowledged) {
  entry_.reset();
  if (node().change({{node().id(), feed_->self().epoch, written.track}, *written.op}).ok()) {
    acknowledged_ = std::move(acknowledged);
  } else {
    feed_->tables().roll_back();
  }
}

bool SimTables::write(const std::string& sql, std::function<void()> acknowledged) {
  const UtcMicros now = node().moment().utc;
  const bool defines = query::kind_of_statement(sql) == query::StatementKind::defines;
  const Result<tables::Written> written =
      defines ? feed_->tables().define(sql, now) : feed_->tables().write(tables::Sql{sql}, now);
  refusal_ = written.ok() ? "" : written.error().message();
  cluster_.trace(node().client_id() + " " + sql + (written.ok() ? "" : " (" + refusal_ + ")"));
  if (!written.ok() && written.error().code == Errc::corrupt)
    cluster_.on_problem(sql + ": " + written.error().message());
  if (written.ok() && written->op) append(*written, std::move(acknowledged));
  return acknowledged_ != nullptr;
}

void SimTables::delete_file() {
  if (!work()) return;
  feed_.reset();
  (void)storage::delete_database(node().store()->data_dir() + "/tables.db");
}

std::string SimTables::query(const std::string& sql) {
  auto db =
      storage::Connection::open(node().store()->data_dir() + "/tables.db", SQLITE_OPEN_READONLY);
  const Result<std::string> text = db.ok() ? db->query_text(sql) : db.error();
  return text.ok() ? *text : text.error().message();
}

void SimTables::check_feed() {
  using nlohmann::json;
  tables::ChangeReader reader(node().store()->data_dir());
  auto read = reader.read("counts", cursor_);
  if (!read.ok() && read.error().code == Errc::compacted) read = reader.read("counts", "");
  if (!read.ok()) return;  // the table's definition has not arrived yet
  cursor_ = read->cursor;
  const auto rows = json::parse(query("SELECT json_group_object(id, n) FROM counts"))
                        .get<std::map<std::string, std::int64_t>>();
  for (const auto& event : read->events) {
    if (event.kind == RowEvent::Kind::reset) return void(watched_ = rows);
    const std::string id = std::get<std::string>(event.after.at(0));
    std::int64_t& n = watched_[id];
    if (n != (event.before.empty() ? 0 : std::get<std::int64_t>(event.before.at(1))))
      cluster_.on_problem(node().client_id() + "'s feed lacks an event of " + id);
    n = std::get<std::int64_t>(event.after.at(1));
  }
  if (watched_ != rows) cluster_.on_problem(node().client_id() + "'s feed lacks an event");
}

}  // namespace dunlin::simulation
