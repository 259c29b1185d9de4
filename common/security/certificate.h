#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/admission.h"
#include "common/core/log/signer.h"
#include "common/security/keys.h"

namespace dunlin::security {

// The role of a mirror, an agent that may keep the logs of others.
inline constexpr const char* kMirrorRole = "mirror";

// The identity that a fleet's authority certifies for the holder of a key. A certificate contains
// it as CN = node id and as the URI name dunlin://FLEET/CELL/ROLE/NAME.
struct Member {
  std::string fleet;
  std::string cell;  // the member's group of nodes; a gateway lists several, separated by commas
  // One of "agent", kMirrorRole, "gateway", "reader", "broker" and "operator".
  std::string role;
  std::string name;
  // Whether a gateway has the right to manage devices. The certificate then has a second URI name,
  // dunlin:manage.
  bool manages = false;
  std::string device_class = {};  // if there is one, a further URI name is dunlin:class/NAME
  bool operator==(const Member&) const = default;

  // Returns whether the member may give settings, rules, commands and updates to devices.
  bool may_manage() const { return role == "operator" || (role == "gateway" && manages); }

  // Returns whether the member may run dunlin-agent. An operator may do so only if the certificate
  // names a cell (group of nodes).
  bool is_agent() const {
    return role == "agent" || role == kMirrorRole || (role == "operator" && !cell.empty());
  }
};

std::vector<std::string> cells_of(const std::string& cell);

struct Validity {
  UtcMicros from = 0;
  UtcMicros until = 0;
};

// A parsed X.509 certificate with a P-256 key. Do not trust it before verify() succeeds. Copyable.
class Certificate {
 public:
  // Reads exactly one certificate. Returns `malformed` for anything else, also for other kinds of
  // keys.
  static Result<Certificate> from_pem(std::string_view pem);
  static Result<Certificate> from_der(ByteView der);

  const Bytes& der() const { return der_; }
  std::string to_pem() const;
  const Bytes& public_key() const { return public_key_; }  // SubjectPublicKeyInfo, DER
  NodeId node() const { return node_id_of(public_key_); }
  // Returns the identity in the certificate's URI name, dunlin://FLEET/CELL/ROLE/NAME. Returns
  // nullopt if there is no such name, as in the authority's certificate.
  const std::optional<Member>& member() const { return member_; }
  const std::vector<std::string>& hosts() const {
    return hosts_;
  }  // the host names under which the holder serves TLS
  const std::string& common_name() const { return common_name_; }
  const Validity& validity() const { return validity_; }
  bool is_authority() const { return is_authority_; }

 private:
  Bytes der_;
  Bytes public_key_;
  std::optional<Member> member_;
  std::vector<std::string> hosts_;
  std::string common_name_;
  Validity validity_;
  bool is_authority_ = false;
};

// Checks that the authority signed a member's certificate, that the node id matches the key, and
// that the certificate is valid now. Pass no time if it is unknown; the check then ignores the
// validity period. Errors: `untrusted`, `expired` (also if not valid yet), `malformed`. Makes one
// signature check, with `verifier` or else with OpenSSL.
Result<void> verify(const Certificate& certificate, const Certificate& authority,
                    std::optional<UtcMicros> now, Verifier* verifier = nullptr);

// Returns whether a certificate's own key signed it. The signature protects all fields of an
// authority's certificate, including its validity.
bool is_signed_by_itself(const Certificate& certificate);

// Returns whether `newer` is a renewal of the authority certificate `former`: it has the same name
// and key, is signed by that key, and expires later.
bool succeeds(const Certificate& newer, const Certificate& former);

// Returns the interface by which the replica checks certificates of agents and gateways. It ignores
// validity periods. A `verifier` must outlive the result.
std::unique_ptr<Admission> make_admission(Certificate authority, Verifier* verifier = nullptr);

// The fleet's certificate authority, which signs the members' certificates.
class Authority {
 public:
  // Creates a self-signed certificate with CN = the fleet's name.
  static Result<Authority> create(std::unique_ptr<NodeKey> key, const std::string& fleet,
                                  Validity validity);
  // Returns `untrusted` when the certificate belongs to another key.
  static Result<Authority> load(std::unique_ptr<NodeKey> key, Certificate certificate);

  const Certificate& certificate() const { return certificate_; }
  const std::string& fleet() const { return certificate_.common_name(); }
  NodeKey& key() { return *key_; }

  // Renews the authority's own certificate: key and name stay, and the validity period changes.
  Result<void> renew(Validity validity);

  // Issues a certificate for the holder of `public_key`, who must have proved possession of the
  // private key. `hosts` are names or addresses under which the holder serves TLS. The certificate
  // always names this authority's fleet.
  Result<Certificate> issue(ByteView public_key, const Member& member, Validity validity,
                            const std::vector<std::string>& hosts = {});

 private:
  Authority(std::unique_ptr<NodeKey> key, Certificate certificate)
      : key_(std::move(key)), certificate_(std::move(certificate)) {}

  std::unique_ptr<NodeKey> key_;
  Certificate certificate_;
};

// Makes a certificate signing request (PKCS #10): a public key with the proof that the requester
// owns it.
Result<std::string> make_request(const NodeKey& key, const std::string& name);
struct Request {
  Bytes public_key;
  std::string name;  // the name that the device asks for
};
// Reads a request. Returns `bad_signature` when its key did not sign it.
Result<Request> read_request(std::string_view pem);

}  // namespace dunlin::security
