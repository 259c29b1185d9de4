#include "common/node/assessed_reader.h"

#include <unistd.h>

#include "common/base/data_files.h"
#include "common/node/group/close_mark.h"
#include "common/storage/history/history.h"
#include "common/storage/logs/log_file.h"

namespace dunlin::node {

Result<bool> has_peers(const std::string& data_dir) {
  DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(log_file_in(data_dir)));
  DUNLIN_ASSIGN(const bool has_history, storage::has_history(db));
  const bool keeps_all = has_history || group::is_peer_folder(data_dir);
  // An agent may have the readings of one other node, and none of its own.
  DUNLIN_ASSIGN(
      const std::int64_t nodes,
      db.query_integer(keeps_all ? "SELECT count(*) FROM nodes"
                                 : "SELECT 1 + count(*) FROM streams, meta WHERE key ="
                                   " 'own_nodes' AND instr(value, lower(hex(node))) = 0"));
  // A running gateway or peer may have heard of nodes that it has not stored yet.
  return nodes > 1 || (keeps_all && ::access((data_dir + "/" + kCommandSocket).c_str(), W_OK) == 0);
}

Lateness local_lateness(MissingReadingsWatch& missing, const std::string& data_dir) {
  return [state = missing.get(), data_dir](query::Reader& reader) -> std::string {
    if (state->stopped) {
      const Result<bool> peers = has_peers(data_dir);
      return peers.ok() && !*peers ? "" : kStoppedNote;
    }
    if (!Completeness::is_in_doubt(*state, reader.read_set())) return "";
    return Completeness(*state, reader.catalog(), reader.read_set()).lateness();
  };
}

Result<SqlResult> assessed_query(query::Reader& reader, const Lateness& lateness,
                                 const std::string& sql, const SqlValues& values,
                                 const query::QueryLimits& limits) {
  reader.read_set() = {};
  DUNLIN_ASSIGN(SqlResult result, reader.query(sql, values, limits));
  if (reader.read_set().empty()) return result;
  if (std::string late = lateness(reader); !late.empty())
    result.warnings.insert(result.warnings.begin(), {Warning::Code::incomplete, std::move(late)});
  return result;
}

Result<SqlResult> AssessedReader::query(const std::string& sql, const SqlValues& values,
                                        const query::QueryLimits& limits) {
  constexpr std::size_t kStatementsMax = 256;
  const std::lock_guard lock(mutex_);
  if (!reader_) {
    DUNLIN_ASSIGN(reader_, query::Reader::open(log_file_in(data_dir_)));
  }
  const std::size_t hash = std::hash<std::string>()(sql);
  if (!expects_readings_ || of_tables_.contains(hash)) {
    reader_->read_set() = {};
    Result<SqlResult> result = reader_->query(sql, values, limits);
    if (!result.ok() || reader_->read_set().empty()) return result;
    expects_readings_ = true;
    of_tables_.erase(hash);
  }
  Result<SqlResult> result = assessed_query(*reader_, ask_node_(), sql, values, limits);
  if (of_tables_.size() == kStatementsMax) of_tables_.clear();
  if (reader_->read_set().empty()) of_tables_.insert(hash);
  return result;
}

}  // namespace dunlin::node
