#include "common/runtime/tables/table_logs.h"

#include "common/storage/row_values.h"

namespace dunlin::runtime {

using table::Author;

Result<std::unique_ptr<TableLogs>> TableLogs::open(const std::string& data_dir) {
  auto logs = std::make_unique<TableLogs>();
  DUNLIN_ASSIGN(logs->membership_, security::load_membership(data_dir));
  DUNLIN_ASSIGN(logs->files, storage::open_log_files(data_dir + "/log.db"));
  return logs;
}

Result<std::optional<Author>> TableLogs::author_of(const LogId& log) {
  // In a fleet without certificates, every node may define tables and write to them.
  if (!membership_) return std::optional(Author{log, table::Role::fleet_operator, true});
  Bytes der;
  if (log.node == membership_->certificate.node()) {
    der = membership_->certificate.der();
  } else {
    // Query each database file separately, because the view over all files has no index.
    for (const std::string& schema : files.schemas) {
      DUNLIN_ASSIGN(storage::Statement select,
                    files.db.prepare("SELECT certificate FROM " + schema +
                                     ".nodes WHERE node = ?1 AND length(certificate) > 0"));
      DUNLIN_ASSIGN(const bool found, select.bind(1, ByteView(log.node.bytes)).step());
      if (found) der.assign(select.blob(0).begin(), select.blob(0).end());
    }
  }
  const Result<security::Certificate> certificate = security::Certificate::from_der(der);
  if (!certificate.ok() || !certificate->member()) return std::optional<Author>();
  if (certificate->member()->may_manage())
    return std::optional(Author{log, table::Role::fleet_operator, true});
  const bool gateway = certificate->member()->role == "gateway";
  return std::optional(Author{log, gateway ? table::Role::gateway : table::Role::agent, gateway});
}

Result<Seq> TableLogs::last_of(const storage::FeedLog& log) {
  DUNLIN_ASSIGN(const std::int64_t stored,
                files.db.query_integer("SELECT ifnull(max(last), 0) FROM segments WHERE log = " +
                                       std::to_string(log.id)));
  Seq last = storage::loaded(stored);
  DUNLIN_ASSIGN(storage::Statement select, files.db.prepare("SELECT operation FROM revocations"));
  while (true) {
    DUNLIN_ASSIGN(const bool more, select.step());
    if (!more) return last;
    DUNLIN_ASSIGN(const Revoke revoke, storage::revocation_of(select.blob(0)));
    if (revoke.node != log.log.node) continue;
    const Revoke::End* const end = revoke.end_of(log.log);
    last = std::min(last, end == nullptr ? 0 : end->last);
  }
}

}  // namespace dunlin::runtime
