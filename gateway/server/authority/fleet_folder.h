#pragma once

#include <functional>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/os/file_descriptor.h"
#include "common/security/bundle.h"
#include "dunlin/transport.h"
#include "gateway/server/authority/authority_log.h"
#include "gateway/server/authority/member_store.h"
#include "gateway/server/authority/owned_folder.h"

namespace dunlin::server {

// Reads a certificate from a file that only its owner may read.
Result<security::Certificate> read_certificate(const std::string& path);

// Returns `invalid_argument` if no member can have this name, cell or class.
Result<void> check_member(const security::Member& member);

// The operator's folder, which defines a fleet. It contains:
//
//   authority.key, authority.crt   the authority's key (0600, perhaps with a passphrase)
//   log.db, log.epoch              the authority's log
//   operator.key, operator.crt     the operator's login for broker and gateways
//   members.db                     the certificate of every member, and the join tokens
//   broker/                        files for the broker, whose user may own them
//   server                         the LocalServer, if `dunlin server` runs the broker
//   servers/GATEWAY.crt            the certificate of a further server's broker
//   first-start                    an empty file, until that command has printed a join token
//
// Anybody with the authority's key can make members, so never put it on a device. Only functions
// that sign read it: make_bundle, admit, renew, answer, revoke, rotate. They return `untrusted` for
// a wrong passphrase and `invalid_argument` if there is none. An object locks the folder, and other
// processes wait for it.
class Fleet {
 public:
  // Supplies the passphrase. Called once, when an encrypted authority key is first needed.
  using Passphrase = std::function<Result<std::string>()>;
  static constexpr int kYears = 20;  // validity of the authority's certificate

  struct Plan {
    std::string name;
    std::vector<std::string> broker_hosts;  // names and addresses of the broker, for devices
    std::uint16_t broker_port = 8883;
    std::string gateway;     // https://HOST[:PORT] for enrolment and renewal; may be ""
    std::string passphrase;  // encrypts the authority's key; "" = no encryption
  };
  // Creates a fleet. Returns `exists` if the folder has one. The certificates of authority and
  // broker expire kYears after `now`. They are valid from 1970, for devices without a clock
  // battery.
  static Result<Fleet> create(const std::string& folder, const Plan& plan, UtcMicros now);
  static Result<Fleet> open(const std::string& folder, Passphrase passphrase = {});

  const std::string& name() const { return authority_.common_name(); }
  const security::Certificate& authority() const { return authority_; }
  const security::Addresses& addresses() const { return addresses_; }
  const std::string& folder() const { return folder_; }

  // Checks that `node` may join the fleet as `member`. Returns `exists` when another node in the
  // same cell (group of nodes) has that name, and `invalid_argument` when `member` is invalid.
  Result<void> check_free(const security::Member& member, const NodeId& node);
  // Returns `exists` if a rename has given the name to a member. After that one's revocation, an
  // administrator may pass the name on, for a replacement.
  Result<void> check_not_given(const std::string& name);
  // Issues a certificate for the holder of a key, who must have proved possession of it. The broker
  // accepts the member after its next reload. A gateway's certificate is valid from 1970, so that
  // devices without a clock can enrol.
  Result<security::Certificate> admit(ByteView public_key, const security::Member& member,
                                      UtcMicros now, int days,
                                      const std::vector<std::string>& hosts = {});
  // Makes a certificate for a new member, and a key unless the node has one in `key_file`. Returns
  // both as the bundle for the device. The fleet knows the member only after record().
  Result<security::Bundle> make_bundle(const security::Member& member, UtcMicros now, int days,
                                       const std::vector<std::string>& hosts = {},
                                       const std::string& key_file = {});
  // Stores the certificates, all or none, and gives their holders rights at the broker. The cost
  // for a new agent does not depend on the size of the fleet.
  Result<void> record(std::span<const security::Certificate> certificates);
  // Reissues a member's certificate with a new validity period. Returns `not_found`, `revoked`, or
  // `expired` when the previous certificate has expired; see readmit().
  Result<security::Certificate> renew(const NodeId& node, UtcMicros now, int days);
  // Makes the holder of a verified certificate a member again, unless it is `revoked` or its name
  // `exists`. Returns that certificate, or a new one if it has expired.
  Result<security::Certificate> readmit(const security::Certificate& former, UtcMicros now,
                                        int days);
  // Returns a member's certificate; `not_found` when the node never had one.
  Result<security::Certificate> member(const NodeId& node);
  // Returns the signed enrolment answer that delivers a certificate; see
  // gateway/server/authority/enrolment.h.
  Result<std::string> answer(const security::Certificate& certificate);
  // Returns the issued certificates, including revoked ones.
  MemberStore& members() { return members_; }
  Result<MemberStore::Certificates> unrevoked(Result<MemberStore::Certificates> certificates);
  // Replaces the keys of operator and broker and revokes the operator's old key. Also extends the
  // authority's certificate by kYears with the same key. Members still trust the new certificate,
  // and get it with their next renewal. After a crash, call it again.
  Result<void> rotate(UtcMicros now);
  // Renews the certificates of authority, broker and operator once one of them has less than half
  // of kYears left. All keys stay. Does nothing otherwise.
  Result<void> refresh(UtcMicros now);
  // Makes `entry` the first server of the list, and certifies its hosts for the local broker and
  // for its gateway, which must be a member. A running broker reloads its certificate.
  Result<void> serve_here(const security::Server& entry, UtcMicros now);
  // Does the same for a further server, and lets its broker bridge to ours. Returns the certificate
  // for the public key of that broker, or `too_large` if the list is full.
  Result<security::Certificate> put_server(const security::Server& entry, ByteView broker_key,
                                           UtcMicros now);
  // Returns the certificate of a further server's broker; `not_found` if the list lacks the server.
  Result<security::Certificate> broker_of(const NodeId& gateway) const;
  // Takes the further servers whose gateways are revoked off the list.
  Result<void> drop_revoked_servers(UtcMicros now);
  // Calls make_signed() of enrolment.h with the authority's key.
  Result<nlohmann::json> sign(const nlohmann::json& content, std::string_view label);
  // Returns the access list, which is the same for all brokers.
  Result<std::string> rights();
  // After a restore, further servers know later devices and revocations. Until the authority has
  // them back, its own broker admits only gateways, and the other brokers keep their access lists.
  static bool is_recovering(const std::string& folder);
  Result<void> begin_recovery();  // does nothing in a fleet with one server
  Result<void> end_recovery();
  // Describes the file broker/acl and all else that it depends on, apart from the members.
  Result<std::string> rights_stamp();
  // Returns the names in the broker's certificate, or `untrusted` unless the authority signed it.
  Result<std::vector<std::string>> broker_hosts() const;
  // Returns the address at which this machine reaches the broker.
  std::string broker_url() const;
  // Replaces a file of broker/, which then belongs to that folder's owner.
  Result<void> write_broker_file(const std::string& name, std::string_view text) const;
  // Reads the authority's key now, to find a wrong passphrase early.
  Result<void> unlock();
  // Revokes a node and removes it from the broker's files. `ends` gives the last valid entry of
  // each of its logs.
  Result<void> revoke(const NodeId& node, std::vector<Revoke::End> ends, UtcMicros now);
  // Ends a node's membership, and leaves it to a later revoke() which of its entries stay valid.
  Result<void> lock_out(const NodeId& node, UtcMicros now);
  Result<std::map<NodeId, Revoke>> revocations();
  // Learns the revocations that a restore has lost; see AuthorityLog::take_back().
  Result<bool> take_back(const std::vector<Bytes>& segments, UtcMicros now);
  // Writes the broker's files, and publishes the log of revocations to all groups of nodes (cells);
  // see gateway/server/broker/broker.h. Releases the folder's lock before waiting for the broker.
  Result<void> publish() &&;
  // Writes broker/acl again unless it is up to date, and makes a broker on this machine reload it.
  // Only logs a failed reload; until the next one the broker uses the old rights.
  Result<void> write_rights(bool reloads_anyway = true);
  // Returns what the operator should do if the fleet has outgrown mosquitto's queues, else "".
  std::string broker_advice() const;

 private:
  Fleet(FileDescriptor lock, std::string folder, security::Certificate authority,
        security::Addresses addresses, Passphrase passphrase, MemberStore members)
      : lock_(std::move(lock)),
        folder_(std::move(folder)),
        authority_(std::move(authority)),
        addresses_(std::move(addresses)),
        passphrase_(std::move(passphrase)),
        members_(std::move(members)) {}

  // Returns the certificate of the node that now has this member's name. Ignores revoked nodes.
  Result<std::optional<security::Certificate>> holder(const security::Member& member);
  Result<void> certify_hosts(const security::Server& entry, UtcMicros now);
  Result<void> write_servers(std::vector<security::Server> servers, UtcMicros now);
  Result<AuthorityLog> log() const;
  OwnedFolder broker_folder() const { return OwnedFolder(folder_ + "/broker"); }
  Result<void> append(UtcMicros now, Revoke revoke);
  Result<security::Certificate> issue(ByteView public_key, const security::Member& member,
                                      UtcMicros now, int days,
                                      const std::vector<std::string>& hosts);
  Result<void> write_authority() const;
  Result<security::Certificate> broker_certificate() const;
  // Makes the key and the certificate of the "operator" or the "broker".
  Result<void> make_login(const std::string& role, security::Validity validity,
                          const std::vector<std::string>& hosts = {});

  FileDescriptor lock_;
  std::string folder_;
  security::Certificate authority_;
  security::Addresses addresses_;
  Passphrase passphrase_;
  MemberStore members_;
  std::optional<security::Authority> unlocked_;
};

}  // namespace dunlin::server
