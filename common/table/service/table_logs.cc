#include "common/table/service/table_logs.h"

#include "common/security/bundle.h"
#include "common/storage/row_values.h"

namespace dunlin::table {

namespace {

std::optional<Role> role_in_fleet(const std::optional<security::Membership>& own,
                                  const NodeId& node, ByteView stored) {
  // In a fleet without certificates, every node may define tables and write to them.
  if (!own) return Role::fleet_operator;
  const Result<security::Certificate> certificate = security::Certificate::from_der(
      node == own->certificate.node() ? ByteView(own->certificate.der()) : stored);
  if (!certificate.ok() || !certificate->member()) return std::nullopt;
  if (certificate->member()->may_manage()) return Role::fleet_operator;
  return certificate->member()->role == "gateway" ? Role::gateway : Role::agent;
}

}  // namespace

Result<std::unique_ptr<TableLogs>> TableLogs::open(
    const std::string& data_dir, std::optional<replication::TableLogLimits> limits,
    RoleOf role_of) {
  auto logs = std::make_unique<TableLogs>();
  if (!role_of) {
    DUNLIN_ASSIGN(std::optional<security::Membership> own, security::load_membership(data_dir));
    role_of = std::bind_front(role_in_fleet, std::move(own));
  }
  logs->limits_ = limits;
  logs->role_of_ = std::move(role_of);
  DUNLIN_ASSIGN(logs->files, storage::open_log_files(data_dir + "/log.db"));
  return logs;
}

Result<std::optional<Author>> TableLogs::author_of(const LogId& log) {
  Bytes stored;
  // Query each database file separately, because the view over all files has no index.
  for (const std::string& schema : files.schemas) {
    DUNLIN_ASSIGN(storage::Statement select,
                  files.db.prepare("SELECT certificate FROM " + schema +
                                   ".nodes WHERE node = ?1 AND length(certificate) > 0"));
    DUNLIN_ASSIGN(const bool found, select.bind(1, ByteView(log.node.bytes)).step());
    if (found) stored.assign(select.blob(0).begin(), select.blob(0).end());
  }
  const std::optional<Role> role = role_of_(log.node, stored);
  if (!role) return std::optional<Author>();
  const bool privileged = role != Role::agent;
  Author author{log, *role, privileged};
  if (limits_) author.quota = static_cast<std::int64_t>(limits_->quota_of(privileged));
  return std::optional(author);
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

}  // namespace dunlin::table
