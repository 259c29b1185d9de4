#include "common/tables/service/table_logs.h"

#include "common/base/data_files.h"
#include "common/node/group/close_mark.h"
#include "common/security/board.h"

namespace dunlin::tables {

namespace {

std::optional<Role> role_in_fleet(const std::optional<security::Membership>& own,
                                  const security::Board& board, const NodeId& node,
                                  ByteView stored) {
  // In a fleet without certificates, every node may define tables and write to them.
  if (!own) return Role::fleet_operator;
  if (board.waits && node.to_string() == board.own.node) return Role::agent;
  const Result<security::Certificate> certificate = security::Certificate::from_der(
      node == own->certificate.node() ? ByteView(own->certificate.der()) : stored);
  if (!certificate.ok() || !certificate->member()) return std::nullopt;
  if (certificate->member()->may_manage()) return Role::fleet_operator;
  return certificate->member()->role == "gateway" ? Role::gateway : Role::agent;
}

}  // namespace

Result<TableLogs> TableLogs::open(const std::string& data_dir,
                                  std::optional<replication::TableLogLimits> limits,
                                  RoleOf role_of) {
  DUNLIN_ASSIGN(series::Follower follower,
                series::Follower::open(log_file_in(data_dir), series::Follower::Logs::tables));
  TableLogs logs(std::move(follower));
  if (!role_of) {
    DUNLIN_ASSIGN(std::optional<security::Membership> own, security::load_membership(data_dir));
    logs.open_fleet = !own;
    logs.in_group_ = group::is_peer_folder(data_dir);
    role_of = std::bind_front(role_in_fleet, std::move(own), security::read_board(data_dir));
  }
  logs.limits_ = limits;
  logs.role_of_ = std::move(role_of);
  return logs;
}

Result<std::optional<Author>> TableLogs::author_of(const LogId& log) {
  DUNLIN_ASSIGN(storage::Statement select,
                follower.db().prepare("SELECT certificate FROM main.nodes WHERE node = ?1"));
  DUNLIN_ASSIGN(const bool found, select.with(log.node.bytes).step());
  const std::optional<Role> role = role_of_(log.node, found ? select.blob(0) : ByteView());
  if (!role) return std::optional<Author>();
  const bool privileged = role != Role::agent;
  Author author{log, *role, privileged};
  author.in_group = in_group_;
  if (limits_) author.quota = static_cast<std::int64_t>(limits_->quota_of(privileged));
  if (role == Role::fleet_operator) {
    for (const auto& [node, revocation] : follower.revocations()) {
      if (revocation.ends.empty()) author.invalidated.insert(node);
    }
  }
  return std::optional(author);
}

}  // namespace dunlin::tables
