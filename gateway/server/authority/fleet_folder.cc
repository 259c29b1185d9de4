#include "gateway/server/authority/fleet_folder.h"

#include <fcntl.h>
#include <pwd.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>
#include <tuple>

#include "common/base/data_files.h"
#include "common/base/os/files.h"
#include "common/base/os/private_paths.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/utf8.h"
#include "common/base/version.h"
#include "common/core/log/limits.h"
#include "common/node/topics.h"
#include "common/node/transport/mqtt/broker_url.h"
#include "common/security/passphrase.h"
#include "common/security/private_file.h"
#include "common/security/token.h"
#include "common/storage/file_version.h"
#include "gateway/server/authority/enrolment.h"
#include "gateway/server/authority/local_server.h"
#include "gateway/server/broker/broker.h"

namespace dunlin::server {

namespace {

namespace fs = std::filesystem;
using security::Authority;
using security::Certificate;
using security::Member;
using security::NodeKey;

Result<std::string> read_file(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  if (!file)
    return {Errc::not_found,
            "cannot read " + path + (errno == EACCES ? "; run the command with sudo" : "")};
  return std::string(std::istreambuf_iterator<char>(file), {});
}

// Locks a folder for this process (flock(2)) until the result is closed. Blocks until the lock is
// free. Returns `not_found` when the folder does not exist.
Result<FileDescriptor> lock_folder(const std::string& folder) {
  FileDescriptor lock(::open(folder.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (lock.get() < 0) return os_error(folder);
  while (::flock(lock.get(), LOCK_EX) != 0) {
    if (errno != EINTR) return {Errc::io, "locking " + folder + ": " + std::strerror(errno)};
  }
  return lock;
}

std::string key_path(const std::string& folder) {
  return folder + "/authority.key";
}
std::string certificate_path(const std::string& folder) {
  return folder + "/authority.crt";
}

std::string log_path(const std::string& folder) {
  return log_file_in(folder);
}
std::string operator_path(const std::string& folder, const std::string& kind) {
  return folder + "/operator." + kind;
}

std::string broker_path(const std::string& folder, const NodeId& gateway) {
  return folder + "/servers/" + gateway.to_string() + ".crt";
}

// The validity begins in 1970, because a device must trust its broker before it knows the time.
security::Validity long_validity(UtcMicros now) {
  return {0, now + Fleet::kYears * 365 * kUtcDay};
}

std::string user_name() {
  const passwd* entry = ::getpwuid(::geteuid());
  return entry != nullptr ? entry->pw_name : "mosquitto";
}

// Appends a text durably, or else tries to leave the file as it was. The broker's user may own the
// folder, so links are refused.
bool append_whole(const std::string& path, std::string_view text) {
  const FileDescriptor file(
      ::open(path.c_str(), O_WRONLY | O_APPEND | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  struct stat before{};
  if (::fstat(file.get(), &before) != 0 || !S_ISREG(before.st_mode) || before.st_nlink != 1)
    return false;
  if (::write(file.get(), text.data(), text.size()) == std::ssize(text) && ::fsync(file.get()) == 0)
    return true;
  std::ignore = ::ftruncate(file.get(), before.st_size);
  return false;
}

Result<void> check_cells(const Member& member) {
  for (const std::string& each : security::cells_of(member.cell)) {
    // Readers and mirrors may have the backbone, which grants read access to all cells.
    const bool reads = member.role == "reader" || member.role == security::kMirrorRole;
    if (reads && each == kBackboneName) continue;
    if (!node::is_cell_name(each))
      return {Errc::invalid_argument,
              "invalid cell name \"" + each +
                  "\": use 1 to 64 letters, digits, '_', '.' or '-', but no '_' as the first"};
  }
  return {};
}

}  // namespace

Result<Certificate> read_certificate(const std::string& path) {
  DUNLIN_ASSIGN(const std::string pem, security::read_private_file(path));
  return Certificate::from_pem(pem);
}

Result<Fleet> Fleet::create(const std::string& folder, const Plan& plan, UtcMicros now) {
  const std::string& name = plan.name;
  if (!node::is_topic_level(name))
    return {Errc::invalid_argument,
            "invalid name of a fleet: use 1 to 64 letters, digits, '_', '.' or '-'"};
  if (plan.broker_hosts.empty())
    return {Errc::invalid_argument, "name at least one host of the broker"};
  if (!plan.gateway.empty() && !security::is_gateway_url(plan.gateway))
    return {Errc::invalid_argument, "the gateway's address must look like https://HOST[:PORT]"};
  const security::Addresses addresses{
      "mqtts://" + plan.broker_hosts.front() + ":" + std::to_string(plan.broker_port),
      plan.gateway};
  DUNLIN_TRY(BrokerUrl::parse(addresses.broker));
  DUNLIN_TRY(storage::check_file_format(log_path(folder), storage::kLogFormat));
  const Error exists{Errc::exists, folder + " already has a fleet"};
  if (fs::exists(key_path(folder))) return exists;
  std::error_code failed;
  const std::string root = fs::absolute(folder).lexically_normal().string();
  DUNLIN_TRY(make_private_folder(root + "/broker"));
  DUNLIN_ASSIGN(FileDescriptor lock, lock_folder(root));
  // Refuse if the folder has a key or members. Another process may have just created the fleet, or
  // an existing fleet may keep its key elsewhere.
  if (fs::exists(key_path(root))) return exists;
  DUNLIN_ASSIGN(MemberStore members, MemberStore::create(root));
  DUNLIN_ASSIGN(const std::set<std::string> cells, members.cells());
  if (!cells.empty()) return exists;
  // Creating a fleet writes the key last, so a log without a key is left from an interrupted
  // attempt. No node has a copy of that log, so we can delete it.
  for (const char* each : {"", "-wal", "-shm"}) {
    fs::remove(log_path(root) + each, failed);
    if (failed) return {Errc::io, log_path(root) + each + ": " + failed.message()};
  }
  DUNLIN_ASSIGN(std::unique_ptr<NodeKey> key, NodeKey::generate());
  DUNLIN_ASSIGN(std::string key_pem, key->to_pem());
  if (!plan.passphrase.empty()) {
    DUNLIN_ASSIGN(key_pem, security::lock_key(key_pem, plan.passphrase));
  }
  const security::Validity validity = long_validity(now);
  DUNLIN_ASSIGN(Authority authority, Authority::create(std::move(key), name, validity));
  Fleet fleet(std::move(lock), root, authority.certificate(), addresses, {}, std::move(members));
  fleet.unlocked_ = std::move(authority);
  DUNLIN_TRY(fleet.make_login("broker", validity, plan.broker_hosts));
  DUNLIN_TRY(security::write_private_file(
      root + "/broker/mosquitto.conf",
      broker_configuration(root + "/broker", plan.broker_hosts, plan.broker_port, user_name())));
  DUNLIN_TRY(fleet.write_authority());
  DUNLIN_TRY(fleet.make_login("operator", validity));
  DUNLIN_TRY(AuthorityLog::create(log_path(root), fleet.unlocked_->key(), now, name));
  DUNLIN_TRY(fleet.write_rights());
  DUNLIN_TRY(security::write_private_file(key_path(root), key_pem));
  return fleet;
}

Result<Fleet> Fleet::open(const std::string& folder, Passphrase passphrase) {
  DUNLIN_TRY(storage::check_file_format(log_path(folder), storage::kLogFormat));
  DUNLIN_ASSIGN(FileDescriptor lock, lock_folder(folder));
  DUNLIN_ASSIGN(const std::string text, read_file(certificate_path(folder)));
  DUNLIN_ASSIGN(Certificate authority, Certificate::from_pem(text));
  if (const Result<LocalServer> local = LocalServer::read(folder);
      local.ok() && local->is_further())
    return {Errc::not_found,
            "this server lacks the authority's key; run the command on the first one"};
  DUNLIN_ASSIGN(MemberStore members, MemberStore::open(folder));
  return Fleet(std::move(lock), fs::absolute(folder).lexically_normal().string(),
               std::move(authority), security::read_addresses(text), std::move(passphrase),
               std::move(members));
}

Result<void> Fleet::unlock() {
  if (unlocked_) return {};
  DUNLIN_ASSIGN(std::string pem, security::read_private_file(key_path(folder_)));
  if (security::is_locked(pem)) {
    if (!passphrase_)
      return {Errc::invalid_argument, "the authority's key is locked and needs its passphrase"};
    DUNLIN_ASSIGN(const std::string passphrase, passphrase_());
    DUNLIN_ASSIGN(pem, security::unlock_key(pem, passphrase));
  }
  DUNLIN_ASSIGN(std::unique_ptr<NodeKey> key, NodeKey::from_pem(pem));
  DUNLIN_ASSIGN(unlocked_, Authority::load(std::move(key), authority_));
  return {};
}

Result<void> Fleet::write_authority() const {
  const std::string pem = authority_.to_pem();
  DUNLIN_TRY(write_broker_file("fleet.crt", pem));
  return security::write_private_file(certificate_path(folder_), write_addresses(addresses_) + pem);
}

Result<void> Fleet::make_login(const std::string& role, security::Validity validity,
                               const std::vector<std::string>& hosts) {
  DUNLIN_ASSIGN(const std::unique_ptr<NodeKey> key, NodeKey::generate());
  DUNLIN_ASSIGN(const std::string pem, key->to_pem());
  DUNLIN_ASSIGN(const Certificate certificate,
                unlocked_->issue(key->public_key(), {name(), "", role, role}, validity, hosts));
  if (role == "broker") {
    DUNLIN_TRY(write_broker_file("broker.key", pem));
    return write_broker_file("broker.crt", certificate.to_pem());
  }
  const std::string stem = folder_ + "/" + role;
  DUNLIN_TRY(security::write_private_file(stem + ".key", pem));
  return security::write_private_file(stem + ".crt", certificate.to_pem());
}

Result<void> Fleet::write_broker_file(const std::string& name, std::string_view text) const {
  return security::write_private_file(broker_folder().path() + "/" + name, text);
}

std::string Fleet::broker_url() const {
  const std::string& url = addresses_.broker;
  const Result<LocalServer> local = LocalServer::read(folder_);
  if (!local.ok()) return url;
  return "mqtts://127.0.0.1:" + (local->broker_port == 0 ? url.substr(url.rfind(':') + 1)
                                                         : std::to_string(local->broker_port));
}

Result<Certificate> Fleet::broker_certificate() const {
  DUNLIN_ASSIGN(const Certificate broker, read_certificate(broker_folder().path() + "/broker.crt"));
  // The broker's user can write this file, so its host names count only if we have signed them.
  if (!verify(broker, authority(), std::nullopt).ok() || broker.member()->role != "broker")
    return {Errc::untrusted, folder_ +
                                 "/broker/broker.crt is not the broker's certificate of this "
                                 "fleet; restore it from a backup"};
  return broker;
}

Result<std::vector<std::string>> Fleet::broker_hosts() const {
  DUNLIN_ASSIGN(const Certificate broker, broker_certificate());
  return broker.hosts();
}

Result<void> Fleet::write_servers(std::vector<security::Server> servers, UtcMicros now) {
  DUNLIN_TRY(unlock());
  const UtcMicros before = addresses_.servers.version;
  security::ServerList list{before == 0 ? 1 : std::max(now, before + 1), std::move(servers)};
  DUNLIN_TRY(list.sign(unlocked_->key()));
  const security::Server& first = list.servers.front();
  addresses_ = {first.broker_url(first.hosts.front()), first.https_url(first.hosts.front()), list};
  DUNLIN_TRY(write_authority());
  return write_rights();
}

Result<void> Fleet::certify_hosts(const security::Server& entry, UtcMicros now) {
  DUNLIN_ASSIGN(const Certificate former, member(entry.gateway));
  const std::vector<std::string> hosts = certified_hosts(entry);
  if (former.hosts() == hosts) return {};
  DUNLIN_ASSIGN(const Certificate issued,
                issue(former.public_key(), *former.member(), now, 1, hosts));
  return record({&issued, 1});
}

Result<void> Fleet::serve_here(const security::Server& entry, UtcMicros now) {
  DUNLIN_TRY(unlock());
  const std::vector<std::string> hosts = certified_hosts(entry);
  if (const Result<Certificate> broker = broker_certificate(); !broker.ok()) {
    DUNLIN_TRY(make_login("broker", long_validity(now), hosts));
  } else if (broker->hosts() != hosts) {
    DUNLIN_ASSIGN(
        const Certificate issued,
        unlocked_->issue(broker->public_key(), *broker->member(), long_validity(now), hosts));
    DUNLIN_TRY(write_broker_file("broker.crt", issued.to_pem()));
  }
  DUNLIN_TRY(certify_hosts(entry, now));
  std::vector<security::Server> servers = addresses_.servers.servers;
  if (servers.empty()) servers.emplace_back();
  if (std::exchange(servers.front(), entry) == entry) return {};
  return write_servers(std::move(servers), now);
}

Result<Certificate> Fleet::broker_of(const NodeId& gateway) const {
  if (addresses_.servers.find(gateway) == nullptr)
    return {Errc::not_found, gateway.to_string() + " is no server"};
  return read_certificate(broker_path(folder_, gateway));
}

Result<Certificate> Fleet::put_server(const security::Server& entry, ByteView broker_key,
                                      UtcMicros now) {
  std::vector<security::Server> servers = addresses_.servers.servers;
  auto listed = std::ranges::find(servers, entry.gateway, &security::Server::gateway);
  if (listed == servers.end()) listed = servers.insert(listed, security::Server());
  if (servers.size() > security::ServerList::kServersMax)
    return {Errc::too_large, "a fleet has at most eight servers; revoke one"};
  // The id of the key is the bridge's user name, so it must not be that of anybody else.
  const NodeId id = node_id_of(broker_key);
  DUNLIN_ASSIGN(const auto namesakes, members_.with_id(id.to_string()));
  if (!namesakes.empty()) return {Errc::untrusted, "the broker has the key of a member"};
  Result<Certificate> broker = broker_of(entry.gateway);
  if (std::exchange(*listed, entry) == entry && broker.ok() && broker->node() == id &&
      broker->validity().until > now + kYears * 365 * kUtcDay / 2)
    return broker;
  DUNLIN_TRY(unlock());
  DUNLIN_ASSIGN(const Certificate issued,
                unlocked_->issue(broker_key, {name(), "", "broker", "broker"}, long_validity(now),
                                 certified_hosts(entry)));
  ::mkdir((folder_ + "/servers").c_str(), 0700);
  DUNLIN_TRY(security::write_private_file(broker_path(folder_, entry.gateway), issued.to_pem()));
  DUNLIN_TRY(certify_hosts(entry, now));
  DUNLIN_TRY(write_servers(std::move(servers), now));
  return issued;
}

Result<void> Fleet::drop_revoked_servers(UtcMicros now) {
  std::vector<security::Server> servers = addresses_.servers.servers;
  if (servers.size() < 2) return {};
  DUNLIN_ASSIGN(const auto gone, revocations());
  servers.erase(std::remove_if(servers.begin() + 1, servers.end(),
                               [&](const auto& each) { return gone.contains(each.gateway); }),
                servers.end());
  if (servers == addresses_.servers.servers) return {};
  return write_servers(std::move(servers), now);
}

Result<nlohmann::json> Fleet::sign(const nlohmann::json& content, std::string_view label) {
  DUNLIN_TRY(unlock());
  return make_signed(content, label, unlocked_->key());
}

Result<void> Fleet::refresh(UtcMicros now) {
  DUNLIN_ASSIGN(const Certificate broker, broker_certificate());
  DUNLIN_ASSIGN(const Certificate me, read_certificate(operator_path(folder_, "crt")));
  const UtcMicros until =
      std::min({authority_.validity().until, broker.validity().until, me.validity().until});
  if (until > now + kYears * 365 * kUtcDay / 2) return {};
  // Members take only a successor that expires later, and our clock may be behind.
  security::Validity validity = long_validity(now);
  validity.until = std::max(validity.until, authority_.validity().until + kUtcDay);
  DUNLIN_TRY(verify(me, authority_, std::nullopt));
  DUNLIN_TRY(unlock());
  DUNLIN_TRY(unlocked_->renew(validity));
  authority_ = unlocked_->certificate();
  DUNLIN_TRY(write_authority());
  const auto extend = [&](const Certificate& former) {
    return unlocked_->issue(former.public_key(), *former.member(), validity, former.hosts());
  };
  DUNLIN_ASSIGN(const Certificate of_broker, extend(broker));
  DUNLIN_TRY(write_broker_file("broker.crt", of_broker.to_pem()));
  DUNLIN_TRY(signal_broker(broker_folder().path() + "/mosquitto.pid"));
  DUNLIN_ASSIGN(const Certificate of_operator, extend(me));
  return security::write_private_file(operator_path(folder_, "crt"), of_operator.to_pem());
}

Result<void> Fleet::rotate(UtcMicros now) {
  DUNLIN_TRY(unlock());
  DUNLIN_ASSIGN(const Certificate broker, broker_certificate());
  DUNLIN_ASSIGN(const Certificate former, read_certificate(operator_path(folder_, "crt")));
  const security::Validity validity = long_validity(now);
  DUNLIN_TRY(unlocked_->renew(validity));
  authority_ = unlocked_->certificate();
  DUNLIN_TRY(write_authority());
  DUNLIN_TRY(make_login("broker", validity, broker.hosts()));
  // Revoke the operator's old key before overwriting its certificate. In the other order, a crash
  // in between would leave the old key valid, and a retry would not know it.
  DUNLIN_TRY(append(now, {former.node(), {}}));
  DUNLIN_TRY(make_login("operator", validity));
  return write_rights();
}

Result<void> check_member(const Member& member) {
  DUNLIN_TRY(check_cells(member));
  if (member.is_agent()) {
    const std::vector<std::string> cells = security::cells_of(member.cell);
    const bool backbone =
        member.role == security::kMirrorRole && cells.size() == 2 && cells[1] == kBackboneName;
    if ((cells.size() != 1 && !backbone) || cells[0] == kBackboneName)
      return {Errc::invalid_argument,
              "an agent has one cell; a mirror of all cells also has --backbone"};
  }
  if (!member.device_class.empty() && !node::is_topic_level(member.device_class))
    return {Errc::invalid_argument, "a class has 1 to 64 letters, digits, '_', '.' or '-'"};
  const auto printable = [](unsigned char c) { return c >= ' ' && c != 0x7f; };
  if (member.name.empty() || member.name.size() > kNameBytesMax || !is_utf8(member.name) ||
      !std::all_of(member.name.begin(), member.name.end(), printable))
    return {Errc::invalid_argument,
            "the name of a member must have 1 to 128 bytes of printable UTF-8"};
  return {};
}

Result<std::optional<Certificate>> Fleet::holder(const Member& member) {
  DUNLIN_TRY(check_member(member));
  DUNLIN_ASSIGN(std::vector<Certificate> namesakes, members_.named(member.name));
  std::erase_if(namesakes, [&](const auto& each) { return each.member()->cell != member.cell; });
  DUNLIN_ASSIGN(namesakes, unrevoked(std::move(namesakes)));
  if (!namesakes.empty()) return std::optional(namesakes.front());
  return std::optional<Certificate>();
}

Result<void> Fleet::check_not_given(const std::string& name) {
  DUNLIN_ASSIGN(const auto holders, unrevoked(members_.given(name)));
  if (holders.empty()) return {};
  return Error{Errc::exists,
               "the name " + name +
                   " belongs to a renamed device; choose another one, or replace that device",
               "name_taken"};
}

Result<void> Fleet::check_free(const Member& member, const NodeId& node) {
  DUNLIN_ASSIGN(const std::optional<Certificate> other, holder(member));
  DUNLIN_TRY(check_not_given(member.name));
  if (!other || other->node() == node) return {};
  return {Errc::exists, "cell " + member.cell + " already has a member " + member.name};
}

Result<Certificate> Fleet::issue(ByteView public_key, const Member& member, UtcMicros now, int days,
                                 const std::vector<std::string>& hosts) {
  DUNLIN_TRY(unlock());
  // Backdate the certificate by a day, because the broker's clock may be behind ours.
  const UtcMicros from = member.role == "gateway" ? 0 : now - kUtcDay;
  UtcMicros until = now + days * kUtcDay;
  // Nodes believe the certificate that expires last, so a changed one must outlast the former one.
  if (const Result<Certificate> former = this->member(node_id_of(public_key));
      former.ok() && (former->member() != member || former->hosts() != hosts))
    until = std::max(until, former->validity().until + kUtcDay);
  return unlocked_->issue(public_key, member, {from, until}, hosts);
}

Result<Certificate> Fleet::admit(ByteView public_key, const Member& member, UtcMicros now, int days,
                                 const std::vector<std::string>& hosts) {
  DUNLIN_TRY(check_free(member, node_id_of(public_key)));
  DUNLIN_ASSIGN(Certificate certificate, issue(public_key, member, now, days, hosts));
  DUNLIN_TRY(record({&certificate, 1}));
  return certificate;
}

Result<security::Bundle> Fleet::make_bundle(const Member& member, UtcMicros now, int days,
                                            const std::vector<std::string>& hosts,
                                            const std::string& key_file) {
  const auto key_of_member = [&]() -> Result<std::unique_ptr<NodeKey>> {
    if (key_file.empty()) return NodeKey::generate();
    DUNLIN_ASSIGN(const std::string pem, security::read_private_file(key_file));
    return NodeKey::from_pem(pem);
  };
  DUNLIN_ASSIGN(const std::unique_ptr<NodeKey> key, key_of_member());
  if (!key_file.empty()) {
    DUNLIN_ASSIGN(const auto revoked, revocations());
    if (revoked.contains(key->node())) return {Errc::revoked, "the fleet has revoked " + key_file};
  }
  DUNLIN_TRY(check_free(member, key->node()));
  DUNLIN_ASSIGN(std::string key_pem, key->to_pem());
  DUNLIN_ASSIGN(Certificate certificate, issue(key->public_key(), member, now, days, hosts));
  return security::Bundle{{std::move(certificate), authority(), addresses_}, std::move(key_pem)};
}

Result<void> Fleet::record(std::span<const Certificate> certificates) {
  DUNLIN_ASSIGN(const std::string stored, members_.stamp());
  DUNLIN_ASSIGN(std::string stamp, rights_stamp());
  // A new agent changes nobody else's rights, so its lines can go to the end of the list.
  bool appends = stamp == stored;
  for (const Certificate& each : certificates) {
    DUNLIN_ASSIGN(const auto former, members_.with_id(each.node().to_string()));
    appends = appends && former.empty() && each.member()->role == "agent";
  }
  DUNLIN_TRY(members_.put(certificates, ""));
  if (appends) {
    DUNLIN_ASSIGN(const auto fetchers, unrevoked(members_.gateways_and_mirrors()));
    const std::string lines = member_rights(name(), authority().node(), certificates, fetchers);
    if (append_whole(broker_folder().path() + "/acl", lines)) {
      DUNLIN_ASSIGN(stamp, rights_stamp());
      DUNLIN_TRY(members_.put({}, stamp));
    }
  }
  return write_rights();
}

Result<Certificate> Fleet::member(const NodeId& node) {
  DUNLIN_ASSIGN(const auto found, members_.with_id(node.to_string()));
  if (found.empty()) return {Errc::not_found, node.to_string() + " is not a member"};
  DUNLIN_TRY(verify(found[0], authority(), std::nullopt));
  if (found[0].node() == node) return found[0];
  return {Errc::untrusted, "members.db has another node's certificate for " + node.to_string()};
}

Result<Certificate> Fleet::renew(const NodeId& node, UtcMicros now, int days) {
  DUNLIN_ASSIGN(const Certificate former, member(node));
  DUNLIN_ASSIGN(const auto gone, revocations());
  if (gone.contains(node)) return {Errc::revoked, node.to_string() + " was revoked"};
  if (former.validity().until < now)
    return {Errc::expired, "the certificate of " + node.to_string() + " has expired"};
  DUNLIN_ASSIGN(Certificate renewed,
                issue(former.public_key(), *former.member(), now, days, former.hosts()));
  DUNLIN_ASSIGN(const std::string stamp, members_.stamp());
  DUNLIN_TRY(members_.put({&renewed, 1}, stamp));
  return renewed;
}

Result<Certificate> Fleet::readmit(const Certificate& former, UtcMicros now, int days) {
  DUNLIN_ASSIGN(const auto gone, revocations());
  if (gone.contains(former.node()))
    return {Errc::revoked, former.node().to_string() + " was revoked, and needs a new key"};
  if (former.validity().until < now)
    return admit(former.public_key(), *former.member(), now, days, former.hosts());
  DUNLIN_TRY(check_free(*former.member(), former.node()));
  DUNLIN_TRY(record({&former, 1}));
  return former;
}

Result<std::string> Fleet::answer(const Certificate& certificate) {
  DUNLIN_TRY(unlock());
  return write_answer({certificate, authority_, addresses_}, unlocked_->key());
}

Result<std::vector<Certificate>> Fleet::unrevoked(Result<std::vector<Certificate>> certificates) {
  if (!certificates.ok() || certificates->empty()) return certificates;
  DUNLIN_ASSIGN(const auto gone, revocations());
  std::erase_if(*certificates, [&](const Certificate& each) { return gone.contains(each.node()); });
  return certificates;
}

Result<AuthorityLog> Fleet::log() const {
  return AuthorityLog::open(log_path(folder_), authority_.node());
}

Result<void> Fleet::append(UtcMicros now, Revoke revoke) {
  DUNLIN_TRY(unlock());
  DUNLIN_ASSIGN(AuthorityLog written, log());
  DUNLIN_ASSIGN(const auto found, members_.with_id(revoke.node.to_string()));
  const bool ordinary = !found.empty() && found[0].member()->role == "agent";
  return written.append(now, revoke, ordinary, unlocked_->key());
}

Result<std::map<NodeId, Revoke>> Fleet::revocations() {
  DUNLIN_ASSIGN(AuthorityLog written, log());
  return written.revocations();
}

Result<bool> Fleet::take_back(const std::vector<Bytes>& segments, UtcMicros now) {
  DUNLIN_TRY(unlock());
  DUNLIN_ASSIGN(AuthorityLog written, log());
  return written.take_back(now, segments, unlocked_->key());
}

Result<void> Fleet::revoke(const NodeId& node, std::vector<Revoke::End> ends, UtcMicros now) {
  DUNLIN_TRY(append(now, {node, std::move(ends)}));
  return write_rights();
}

Result<void> Fleet::lock_out(const NodeId& node, UtcMicros now) {
  DUNLIN_TRY(append(now, {node, {}, 0, 0}));
  return write_rights();
}

Result<void> Fleet::publish() && {
  // Rewrite the broker's ACL, in case an earlier command recorded a revocation and crashed before
  // it updated the ACL.
  DUNLIN_TRY(write_rights());
  DUNLIN_ASSIGN(const std::set<std::string> cells, members_.cells());
  if (cells.empty()) return {};
  DUNLIN_ASSIGN(AuthorityLog written, log());
  DUNLIN_ASSIGN(const std::vector<Bytes> for_cells, written.messages(false));
  std::map<std::string, std::vector<Bytes>> messages;
  for (const std::string& cell : cells) messages[cell] = for_cells;
  DUNLIN_ASSIGN(messages[std::string(kBackboneName)], written.messages(true));
  TransportOptions how;
  how.url = broker_url();
  how.client_id = "dunlin-operator-" + authority().node().to_string().substr(0, 7);
  how.seed = security::random_u64();
  how.ca_file = certificate_path(folder_);  // not the copy that the broker's user can write
  how.cert_file = operator_path(folder_, "crt");
  how.key_file = operator_path(folder_, "key");
  lock_.reset();
  // Publishers take turns, because the broker ends a connection when another has the same key.
  const FileDescriptor turn(::open(how.key_file.c_str(), O_RDONLY | O_CLOEXEC));
  (void)::flock(turn.get(), LOCK_EX);
  return server::publish(std::move(how), name(), authority().node(), messages);
}

Result<std::string> Fleet::rights_stamp() {
  DUNLIN_ASSIGN(const auto gone, revocations());
  DUNLIN_ASSIGN(const Certificate me, read_certificate(operator_path(folder_, "crt")));
  struct stat file{};
  std::ignore = ::lstat((broker_folder().path() + "/acl").c_str(), &file);
  return std::string(kRevision) + (is_recovering(folder_) ? " recovering " : " ") +
         me.node().to_string() + " " + std::to_string(gone.size()) + " " +
         std::to_string(addresses_.servers.version) + " " + std::to_string(file.st_size) + " " +
         std::to_string(file.st_ctim.tv_sec) + "." + std::to_string(file.st_ctim.tv_nsec);
}

std::string Fleet::broker_advice() const {
  constexpr std::uintmax_t kLargeBytes = 2'000'000;  // some 1,700 devices
  std::error_code failed;
  const std::string path = folder_ + "/broker/mosquitto.conf";
  const Result<std::string> text = read_file(path);
  if (fs::file_size(broker_folder().path() + "/acl", failed) < kLargeBytes || !text.ok() ||
      text->find("\nmax_queued_messages ") != std::string::npos)
    return "";
  return "mosquitto drops messages in a fleet of this size. Add this line to " + path +
         ",\nand restart the broker:\n  max_queued_messages 100000\n";
}

bool Fleet::is_recovering(const std::string& folder) {
  return ::access((folder + "/recovering").c_str(), F_OK) == 0;
}

Result<void> Fleet::begin_recovery() {
  if (addresses_.servers.servers.size() < 2) return {};
  DUNLIN_TRY(security::write_private_file(folder_ + "/recovering", ""));
  return write_rights(/*reloads_anyway=*/false);
}

Result<void> Fleet::end_recovery() {
  if (::unlink((folder_ + "/recovering").c_str()) != 0 && errno != ENOENT) return os_error(folder_);
  telemetry::info("recovered");
  return write_rights();
}

Result<std::string> Fleet::rights() {
  DUNLIN_ASSIGN(std::vector<Certificate> known, unrevoked(members_.all()));
  if (is_recovering(folder_))
    std::erase_if(known, [](const Certificate& each) { return each.member()->role != "gateway"; });
  DUNLIN_ASSIGN(const Certificate me, read_certificate(operator_path(folder_, "crt")));
  std::string text = operator_rights(name(), authority().node(), me.node());
  for (const Certificate& each : known) {
    if (each.member()->role != "gateway") continue;
    if (const Result<Certificate> broker = broker_of(each.node()); broker.ok())
      text += bridge_rights(name(), broker->node());
  }
  return text + member_rights(name(), authority().node(), known, known);
}

Result<void> Fleet::write_rights(bool reloads_anyway) {
  DUNLIN_ASSIGN(const std::string stored, members_.stamp());
  DUNLIN_ASSIGN(std::string stamp, rights_stamp());
  if (stamp == stored && !reloads_anyway) return {};
  if (stamp != stored) {
    DUNLIN_ASSIGN(const std::string text, rights());
    DUNLIN_TRY(write_broker_file("acl", text));
    DUNLIN_ASSIGN(stamp, rights_stamp());
    DUNLIN_TRY(members_.put({}, stamp));
  }
  const Result<void> reloaded = signal_broker(broker_folder().path() + "/mosquitto.pid");
  if (!reloaded.ok())
    telemetry::warn("broker_not_reloaded", {{"reason", reloaded.error().message()}});
  return {};
}

}  // namespace dunlin::server
