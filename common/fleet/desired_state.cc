#include "common/fleet/desired_state.h"

#include <algorithm>
#include <charconv>

#include "common/base/config/nearest.h"
#include "common/base/sha256.h"

namespace dunlin::fleet {

namespace {

constexpr std::uint64_t kFormat = 1;
// The signature covers this prefix, too, so that it is not valid for any other kind of message.
constexpr std::string_view kSignedAs = "dunlin desired state 1\n";

void write_update(CborWriter& w, const std::optional<Update>& update) {
  if (!update) return w.null();
  w.array(4);
  w.text(update->rollout);
  w.text(update->manifest);
  w.integer(update->healthy_for.count());
  w.integer(update->rollback_after.count());
}

void write_state(CborWriter& w, const DesiredState& state) {
  w.array(5);
  write_settings(w, state.settings);
  w.integer(state.settings_time);
  w.array(state.rules.size());
  for (const Rule& rule : state.rules) {
    w.array(3);
    w.text(rule.name);
    w.text(rule.condition);
    w.text(rule.output);
  }
  w.array(state.commands.size());
  for (const Command& command : state.commands) write_command(w, command);
  write_update(w, state.update);
}

Result<void> read_texts(CborReader& r, std::initializer_list<std::string*> texts) {
  for (std::string* const text : texts) {
    DUNLIN_ASSIGN(*text, r.text());
  }
  return {};
}

// Reads a time or a length of time. The bound keeps sums of such numbers from overflowing.
Result<std::int64_t> read_microseconds(CborReader& r) {
  DUNLIN_ASSIGN(const std::int64_t value, r.integer());
  if (value < 0 || value > kLatestUtc) return r.error(Errc::malformed, "a time is out of range");
  return value;
}

Result<Update> read_update(CborReader& r) {
  Update update;
  DUNLIN_TRY(r.array_of(4));
  DUNLIN_TRY(read_texts(r, {&update.rollout, &update.manifest}));
  for (Duration* const length : {&update.healthy_for, &update.rollback_after}) {
    DUNLIN_ASSIGN(const std::int64_t microseconds, read_microseconds(r));
    *length = Duration(microseconds);
  }
  return update;
}

Result<DesiredState> read_state(CborReader& r) {
  DesiredState state;
  DUNLIN_ASSIGN(const std::uint64_t items, r.array());
  if (items < 5) return r.error(Errc::malformed, "a state has at least 5 items");
  DUNLIN_ASSIGN(state.settings, read_settings(r));
  DUNLIN_ASSIGN(state.settings_time, read_microseconds(r));
  DUNLIN_ASSIGN(const std::uint64_t rules, r.array());
  while (state.rules.size() < rules) {
    Rule& rule = state.rules.emplace_back();
    DUNLIN_TRY(r.array_of(3));
    DUNLIN_TRY(read_texts(r, {&rule.name, &rule.condition, &rule.output}));
  }
  DUNLIN_ASSIGN(const std::uint64_t commands, r.array());
  while (state.commands.size() < commands) {
    DUNLIN_ASSIGN(state.commands.emplace_back(), read_command(r));
  }
  if (r.peek() == CborReader::Type::null) {
    DUNLIN_TRY(r.null());
  } else {
    DUNLIN_ASSIGN(state.update, read_update(r));
  }
  for (std::uint64_t later = 5; later < items; ++later) DUNLIN_TRY(r.skip());
  return state;
}

Result<DesiredMessage> read_body(ByteView body) {
  CborReader r(body);
  DesiredMessage message;
  DUNLIN_TRY(r.array_of(4));
  DUNLIN_TRY(r.bytes_into(message.device.bytes));
  DUNLIN_ASSIGN(message.revision, r.integer());
  if (message.revision < 1 || message.revision > kRevisionMax)
    return r.error(Errc::malformed, "the revision is out of range");
  DUNLIN_ASSIGN(message.time, read_microseconds(r));
  DUNLIN_ASSIGN(message.state, read_state(r));
  DUNLIN_TRY(r.finish());
  return message;
}

Bytes statement_of(ByteView body) {
  Bytes statement(kSignedAs.begin(), kSignedAs.end());
  statement.insert(statement.end(), body.begin(), body.end());
  return statement;
}

// Returns the leading numbers of a version such as "0.10.2".
std::vector<unsigned> numbers_of(std::string_view version) {
  std::vector<unsigned> numbers;
  const char* const end = version.data() + version.size();
  for (const char* at = version.data(); at != end; ++at) {
    at = std::from_chars(at, end, numbers.emplace_back()).ptr;
    if (at == end || *at != '.') break;
  }
  return numbers;
}

}  // namespace

Result<NodeId> check_signer(ByteView certificate_der, ByteView statement,
                            const Signature& signature, const Recipient& recipient) {
  if (!recipient.authority) return NodeId();
  if (certificate_der.empty()) return {Errc::untrusted, "the desired state has no certificate"};
  DUNLIN_ASSIGN(const auto certificate, security::Certificate::from_der(certificate_der));
  DUNLIN_TRY(security::verify(certificate, *recipient.authority, std::nullopt));
  const std::optional<security::Member>& member = certificate.member();
  if (!member || !member->may_manage())
    return {Errc::untrusted, "the signer of the desired state has no right to manage devices"};
  const std::vector<std::string> cells = security::cells_of(member->cell);
  if (member->role == "gateway" && std::ranges::find(cells, recipient.cell) == cells.end())
    return {Errc::untrusted, "the gateway " + member->name + " does not serve this device's cell"};
  DUNLIN_TRY(
      security::make_mbedtls_verifier()->verify(certificate.public_key(), statement, signature));
  return certificate.node();
}

bool is_older(std::string_view version, std::string_view other) {
  return numbers_of(version) < numbers_of(other);
}

std::string digest_of(const DesiredState& state) {
  Bytes bytes;
  CborWriter writer(bytes);
  write_state(writer, state);
  return to_hex(sha256(bytes)).substr(0, 16);
}

Result<Bytes> sign_message(const DesiredMessage& message, Signer& signer, ByteView certificate) {
  Bytes body, out;
  CborWriter inner(body), outer(out);
  inner.array(4);
  inner.bytes(message.device.bytes);
  inner.integer(message.revision);
  inner.integer(message.time);
  write_state(inner, message.state);
  DUNLIN_ASSIGN(const Signature signature, signer.sign(statement_of(body)));
  outer.array(4);
  outer.uint(kFormat);
  outer.bytes(body);
  outer.bytes(certificate);
  outer.bytes(signature);
  if (out.size() <= kDesiredBytesMax) return out;
  return {Errc::too_large, "its settings, rules and commands take more than 64 KiB; remove some"};
}

Result<DesiredMessage> open_message(ByteView bytes, const Recipient& recipient) {
  if (bytes.size() > kDesiredBytesMax) return {Errc::too_large, "the desired state is too large"};
  CborReader r(bytes);
  DUNLIN_TRY(r.array_of(4));
  DUNLIN_ASSIGN(const std::uint64_t format, r.uint());
  if (format != kFormat)
    return {Errc::unsupported, "the desired state has a later format; update this device"};
  DUNLIN_ASSIGN(const ByteView body, r.bytes());
  DUNLIN_ASSIGN(const ByteView certificate, r.bytes());
  Signature signature;
  DUNLIN_TRY(r.bytes_into(signature));
  DUNLIN_TRY(r.finish());
  DUNLIN_ASSIGN(DesiredMessage message, read_body(body));
  if (message.device != recipient.device)
    return {Errc::untrusted, "the desired state is for another device"};
  DUNLIN_ASSIGN(message.signer,
                check_signer(certificate, statement_of(body), signature, recipient));
  return message;
}

Result<void> check_setting_key(std::string_view key) {
  const std::vector<std::string> sections{"input", "track",  "stream", "storage", "archive",
                                          "log",   "broker", "link",   "tables"};
  const std::vector<std::string> link_keys{"link.send_interval", "link.budget", "link.billing_day",
                                           "link.disconnect", "link.catch_up_rate"};
  const auto refuse = [&](const std::string& why) {
    return Error{Errc::invalid_argument, "cannot set " + std::string(key) + ": " + why};
  };
  // A part in quotes, such as the name of a field, may have dots and blanks.
  std::string parts;
  bool quoted = false, forbidden = false;
  for (const char c : key) {
    quoted = quoted != (c == '"');
    forbidden = forbidden || static_cast<unsigned char>(c) < ' ' || c == '=' || c == '@' ||
                (c == ' ' && !quoted);
    if (c != '"') parts += c;
  }
  parts += '.';
  if (forbidden || quoted || parts.find("..") != parts.npos)
    return refuse("write a key like input.host.interval");
  const std::string_view section = key.substr(0, key.find('.'));
  if (section == key || std::ranges::count(sections, section) == 0)
    return refuse(
        "a key begins with input, track, stream, storage, archive, log, broker, link or tables" +
        config::did_you_mean(section, sections));
  // The other keys of [link] name programs.
  if (key.starts_with("link.") && std::ranges::count(link_keys, key) == 0)
    return refuse(
        "a desk sets only send_interval, budget, billing_day, disconnect and catch_up_rate" +
        config::did_you_mean(key, link_keys));
  if (key.starts_with("input.") && parts.find(".command.", 6) != parts.npos)
    return refuse("only the device's own configuration may name a program");
  return {};
}

std::string settings_text(const Settings& settings) {
  std::string text;
  for (const auto& [key, value] : settings) text += key + "=" + value + "\n";
  return text;
}

Settings settings_from(std::string_view text) {
  Settings settings;
  while (!text.empty()) {
    const std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    const std::size_t equals = line.find('=');
    if (equals != line.npos) settings.emplace(line.substr(0, equals), line.substr(equals + 1));
  }
  return settings;
}

void write_settings(CborWriter& writer, const Settings& settings) {
  writer.array(settings.size());
  for (const auto& [key, value] : settings) {
    writer.array(2);
    writer.text(key);
    writer.text(value);
  }
}

Result<Settings> read_settings(CborReader& reader) {
  Settings settings;
  DUNLIN_ASSIGN(const std::uint64_t count, reader.array());
  for (std::uint64_t i = 0; i < count; ++i) {
    std::string key, value;
    DUNLIN_TRY(reader.array_of(2));
    DUNLIN_TRY(read_texts(reader, {&key, &value}));
    settings[key] = value;
  }
  return settings;
}

void write_command(CborWriter& w, const Command& command) {
  w.array(5);
  w.text(command.id);
  w.text(command.name);
  w.text(command.argument);
  w.text(command.requested_by);
  w.integer(command.expires);
}

Result<Command> read_command(CborReader& r) {
  Command command;
  DUNLIN_TRY(r.array_of(5));
  DUNLIN_TRY(read_texts(r, {&command.id, &command.name, &command.argument, &command.requested_by}));
  DUNLIN_ASSIGN(command.expires, read_microseconds(r));
  return command;
}

}  // namespace dunlin::fleet
