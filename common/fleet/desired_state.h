#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/core/codec/cbor.h"
#include "common/security/certificate.h"

namespace dunlin::fleet {

// The desired state of a device is everything that the operator wants from it. A gateway computes
// it from the fleet's tables and publishes it as one signed, retained MQTT message
// (docs/internals/management.md).

// The message goes to the topic dunlin/v1/<fleet>/<cell>/desired/<device>.
inline constexpr char kDesiredTopic[] = "desired/";
inline constexpr std::size_t kDesiredBytesMax = 64 * 1024;
inline constexpr std::int64_t kRevisionMax = std::int64_t{1} << 62;
// Returns the highest revision that a device accepts after `present`. Without this bound, one
// message with kRevisionMax would make the device reject all later messages.
constexpr std::int64_t highest_revision_after(std::int64_t present) {
  return std::min(std::clamp(present, kLatestUtc, kRevisionMax) + (1 << 30), kRevisionMax);
}
// An agent announces these capabilities: that it accepts a desired state, and its device class.
inline constexpr char kManagedCapability[] = "managed";
inline constexpr char kClassCapability[] = "class/";
// An agent that can update itself announces which releases fit, such as "target/package/arm64".
inline constexpr char kTargetCapability[] = "target/";
// A managed agent announces some addresses of its machine, separated by commas.
inline constexpr char kAddressesCapability[] = "addresses/";

// Compares the leading numbers of two versions such as "0.10.2".
bool is_older(std::string_view version, std::string_view other);

// Maps keys of the agent's configuration, such as "input.host.interval", to their values.
using Settings = std::map<std::string, std::string>;

struct Rule {
  std::string name;
  std::string condition;  // such as "freezer.temperature > -15 for 10m"
  std::string output;     // the device's output that is on while the rule fires; may be empty
  bool operator==(const Rule&) const = default;
};

struct Command {
  std::string id, name, argument;
  std::string requested_by;
  UtcMicros expires = 0;
  bool operator==(const Command&) const = default;
};

struct Update {
  std::string rollout;        // the id under which the device reports its progress
  std::string manifest;       // SHA-256 of the release's signed manifest, in hex
  Duration healthy_for{};     // the device keeps a new version that is healthy for this long
  Duration rollback_after{};  // a device that is not healthy by then returns to the old version
  bool operator==(const Update&) const = default;
};

struct DesiredState {
  Settings settings = {};
  // When the operator last changed the settings. A later time makes the device try settings again
  // that it has refused or reverted.
  UtcMicros settings_time = 0;
  std::vector<Rule> rules = {};
  std::vector<Command> commands = {};
  std::optional<Update> update = {};
  bool operator==(const DesiredState&) const = default;
};

// Returns 16 hex digits that identify a desired state. Devices report them.
std::string digest_of(const DesiredState& state);

struct DesiredMessage {
  NodeId device;
  // A device accepts only a revision above its present one, so a broker cannot replay a message.
  std::int64_t revision = 0;
  UtcMicros time = 0;  // when the message was signed, by the signer's clock
  DesiredState state = {};
  NodeId signer = {};  // set by open_message(); zero in a fleet without certificates
  bool operator==(const DesiredMessage&) const = default;
};

// Encodes and signs a message. `certificate` is the signer's, in DER, or empty in a fleet without
// certificates. Returns `too_large` above kDesiredBytesMax.
Result<Bytes> sign_message(const DesiredMessage& message, Signer& signer, ByteView certificate);

struct Recipient {
  NodeId device;
  std::string cell;
  std::optional<security::Certificate> authority;  // nothing in a fleet without certificates
};
// Decodes a message and checks that it is for this device, from a member that may manage the
// device's cell. The caller checks revision and revocation. Errors: `malformed`, `truncated`,
// `too_large`, `unsupported`, `untrusted`, `bad_signature`.
Result<DesiredMessage> open_message(ByteView bytes, const Recipient& recipient);

// Returns the signer's id if it may manage the recipient and has signed `statement`. Checks nothing
// in a fleet without certificates, and returns zero.
Result<NodeId> check_signer(ByteView certificate_der, ByteView statement,
                            const Signature& signature, const Recipient& recipient);

// Returns `invalid_argument` with the reason if only a device's own configuration may set `key`.
Result<void> check_setting_key(std::string_view key);
// Formats settings as lines of KEY=VALUE, and reads such lines.
std::string settings_text(const Settings& settings);
Settings settings_from(std::string_view text);

// These functions encode and decode parts of the message. A device also uses them for its files.
void write_command(CborWriter& writer, const Command& command);
Result<Command> read_command(CborReader& reader);
void write_settings(CborWriter& writer, const Settings& settings);
Result<Settings> read_settings(CborReader& reader);

}  // namespace dunlin::fleet
