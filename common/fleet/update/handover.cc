#include "common/fleet/update/handover.h"

#include <algorithm>
#include <charconv>

namespace dunlin::update {

namespace {

constexpr std::size_t kIdBytesMax = 64, kDetailKeptBytesMax = 280, kReasonBytesMax = 32;
constexpr std::uint64_t kSecondsMax = 7 * 24 * 3600;

std::string one_line(std::string text, std::size_t size_max) {
  text.resize(std::min(text.size(), size_max));
  std::ranges::replace_if(text, [](char c) { return c < ' ' || c >= 0x7f; }, ' ');
  return text;
}

std::string seconds_text(Duration length) {
  return std::to_string(std::chrono::ceil<std::chrono::seconds>(length).count());
}

std::uint64_t number_in(std::string_view text, std::uint64_t most) {
  std::uint64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return std::min(number, most);
}

Duration seconds_in(std::string_view text) {
  return std::chrono::seconds(number_in(text, kSecondsMax));
}

}  // namespace

bool is_rollout_id(const std::string& id) {
  return !id.empty() && one_line(id, kIdBytesMax) == id;
}

std::string write_request(const Request& request) {
  return fleet::settings_text({{"step", request.step},
                               {"rollout", one_line(request.rollout, kIdBytesMax)},
                               {"manifest", to_hex(request.manifest)},
                               {"healthy_for", seconds_text(request.healthy_for)},
                               {"return_after", seconds_text(request.rollback_after)},
                               {"detail", one_line(request.detail, kDetailKeptBytesMax)}});
}

Result<Request> read_request(std::string_view text) {
  fleet::Settings lines = fleet::settings_from(text);
  if (!is_rollout_id(lines["rollout"])) return {Errc::malformed, "the request names no rollout"};
  DUNLIN_ASSIGN(const Hash manifest, hash_from(lines["manifest"]));
  return Request{lines["step"],
                 lines["rollout"],
                 manifest,
                 seconds_in(lines["healthy_for"]),
                 seconds_in(lines["return_after"]),
                 one_line(lines["detail"], kDetailKeptBytesMax)};
}

std::string write_status(const Status& status) {
  fleet::Settings lines{{"state", status.state},
                        {"rollout", one_line(status.rollout, kIdBytesMax)},
                        {"slot", status.slot},
                        {"healthy_for", seconds_text(status.healthy_for)},
                        {"return_after", seconds_text(status.rollback_after)},
                        {"detail", one_line(status.detail, kDetailKeptBytesMax)}};
  if (!status.reason.empty()) lines["reason"] = one_line(status.reason, kReasonBytesMax);
  if (status.signer != NodeId()) lines["signer"] = status.signer.to_string();
  for (const Blob& blob : status.needs) lines[to_hex(blob.hash)] = std::to_string(blob.size);
  return fleet::settings_text(lines);
}

Status read_status(std::string_view text) {
  fleet::Settings lines = fleet::settings_from(text);
  Status status{lines["state"],
                lines["rollout"],
                lines["slot"],
                seconds_in(lines["healthy_for"]),
                seconds_in(lines["return_after"]),
                lines["detail"]};
  status.reason = lines["reason"];
  if (const auto signer = NodeId::from_string(lines["signer"]); signer.ok())
    status.signer = *signer;
  for (const auto& [key, value] : lines) {
    if (const Result<Hash> hash = hash_from(key); hash.ok())
      status.needs.push_back({*hash, number_in(value, kFileBytesMax)});
  }
  return status;
}

}  // namespace dunlin::update
