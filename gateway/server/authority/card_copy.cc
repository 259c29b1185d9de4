#include "gateway/server/authority/card_copy.h"

#include <algorithm>

#include "common/base/data_files.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/json.h"
#include "common/base/text/utf8.h"
#include "common/core/codec/log_state_codec.h"
#include "common/core/log/limits.h"
#include "common/http/json_text.h"
#include "common/storage/logs/log_file.h"
#include "common/storage/row_values.h"

namespace dunlin::server {

namespace {

using nlohmann::json;

// The new key's id keeps a gateway from using the claim for a key of its own.
std::string copy_statement(const NodeId& node, const std::string& claim) {
  return "dunlin/1 copy" + node.to_string() + claim;
}

Result<void> read_hex_into(std::span<std::uint8_t> out, const std::string& hex) {
  DUNLIN_ASSIGN(const Bytes bytes, from_hex(hex));
  if (bytes.size() != out.size()) return {Errc::malformed, "a hash or signature has a wrong size"};
  std::ranges::copy(bytes, out.begin());
  return {};
}

}  // namespace

Result<std::vector<Revoke::End>> ends_on_card(const std::string& data_dir, const NodeId& original) {
  std::vector<Revoke::End> ends, acknowledged;
  if (!storage::database_exists(log_file_in(data_dir))) return ends;
  DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(log_file_in(data_dir)));
  DUNLIN_ASSIGN(
      auto logs,
      db.prepare("SELECT node, epoch, track, state FROM logs WHERE node = ? ORDER BY track"));
  logs.bind(1, ByteView(original.bytes));
  DUNLIN_FOR_EACH_ROW(logs) {
    DUNLIN_ASSIGN(const LogId id, storage::read_log_id(logs, 0));
    DUNLIN_ASSIGN(const LogState state, decode_log_state(id, logs.blob(3)));
    for (const LogState::Run& run : state.runs()) {
      (state.acked().contains(Interval{run.first, run.last}) ? acknowledged : ends)
          .push_back({id.epoch, id.track, run.last, run.after});
    }
  }
  // Another gateway than the one that revokes may have acknowledged these.
  for (const Revoke::End& each : acknowledged) {
    if (ends.size() < CardCopy::kEndsMax) ends.push_back(each);
  }
  return ends;
}

Result<std::string> with_copy_claim(const std::string& body, const CardCopy& copy,
                                    const NodeId& node) {
  json ends = json::array();
  for (const Revoke::End& end : copy.ends) {
    if (ends.size() < CardCopy::kEndsMax)
      ends.push_back({end.epoch.value, end.track.value, end.last, to_hex(end.hash)});
  }
  if (ends.size() < copy.ends.size())
    telemetry::warn("log_ends_left_out",
                    {{"count", std::to_string(copy.ends.size() - ends.size())}});
  const json members{{"certificate", copy.original.membership.certificate.to_pem()},
                     {"name", copy.name},
                     {"serial", copy.serial},
                     {"ends", ends}};
  const std::string claim = members.dump(-1, ' ', false, json::error_handler_t::replace);
  DUNLIN_ASSIGN(const auto key, security::NodeKey::from_pem(copy.original.key_pem));
  DUNLIN_ASSIGN(const Signature signature, key->sign(as_bytes(copy_statement(node, claim))));
  json request = parse_json(body);
  request["copy"] = claim;
  request["signature"] = to_hex(signature);
  return request.dump();
}

Result<CardCopy> read_copy_claim(const std::string& claim, const std::string& signature,
                                 const NodeId& node, const security::Certificate& authority) {
  const json read = parse_json(claim);
  Signature given{};
  DUNLIN_TRY(read_hex_into(given, signature));
  DUNLIN_ASSIGN(const auto original, security::Certificate::from_pem(text_of(read, "certificate")));
  DUNLIN_TRY(verify(original, authority, std::nullopt));
  DUNLIN_TRY(security::make_openssl_verifier()->verify(
      original.public_key(), as_bytes(copy_statement(node, claim)), given));
  if (original.node() == node || !original.member()->is_agent())
    return {Errc::untrusted, "a copy needs a new key, and its original must be a device"};
  CardCopy copy{{{original, authority, {}}, ""},
                text_of(read, "name"),
                fitted_utf8(text_of(read, "serial"), 64)};
  const Error invalid{Errc::malformed, "the copy names invalid ends of logs"};
  try {
    for (const json& each : read.at("ends")) {
      Revoke::End& end = copy.ends.emplace_back();
      end.epoch.value = each.at(0).get<std::uint64_t>();
      end.track.value = each.at(1).get<std::uint64_t>();
      end.last = each.at(2).get<std::uint64_t>();
      DUNLIN_TRY(read_hex_into(end.hash, each.at(3).get<std::string>()));
      if (end.last > kSeqMax || copy.ends.size() > CardCopy::kEndsMax) return invalid;
    }
  } catch (const json::exception&) {
    return invalid;
  }
  return copy;
}

}  // namespace dunlin::server
