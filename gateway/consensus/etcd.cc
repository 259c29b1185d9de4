#include "gateway/consensus/etcd.h"

#include <mbedtls/base64.h>

#include <nlohmann/json.hpp>
#include <thread>
#include <utility>

#include "common/base/text/json.h"
#include "common/base/time/wall_clock.h"
#include "dunlin/bytes.h"

namespace dunlin::gateway {

namespace {

using nlohmann::json;

// One attempt may take the timeout divided by this number, so that an etcd node that hangs leaves
// time for the others.
constexpr int kAttemptsInTimeout = 3;
constexpr auto kBetweenRounds = std::chrono::milliseconds(50);
constexpr const char* kSignInPath = "/v3/auth/authenticate";

std::string to_base64(std::string_view bytes) {
  Bytes text(bytes.size() / 3 * 4 + 5);
  std::size_t size = 0;
  mbedtls_base64_encode(text.data(), text.size(), &size, as_bytes(bytes).data(), bytes.size());
  return std::string(as_text(ByteView(text).first(size)));
}

Result<std::string> from_base64(std::string_view text) {
  Bytes bytes(text.size() + 3);
  std::size_t size = 0;
  if (mbedtls_base64_decode(bytes.data(), bytes.size(), &size, as_bytes(text).data(), text.size()))
    return {Errc::malformed, "the answer has invalid Base64"};
  return std::string(as_text(ByteView(bytes).first(size)));
}

// Returns a member of a JSON object, or null. etcd leaves out members that are empty or zero.
const json& member(const json& object, const char* name) {
  static const json kNull;
  const auto found = object.find(name);
  return found == object.end() ? kNull : *found;
}

std::string text_in(const json& object, const char* name) {
  const json& value = member(object, name);
  return value.is_string() ? value.get<std::string>() : "";
}

json json_of(const Etcd::Range& range) {
  json out{{"key", to_base64(range.from)}};
  if (!range.to.empty()) out["range_end"] = to_base64(range.to);
  if (range.limit > 0) out["limit"] = range.limit;
  if (range.revision > 0) out["revision"] = std::to_string(range.revision);
  return out;
}

Result<void> read_pairs(const json& range, Etcd::Answer& answer) {
  answer.more = answer.more || member(range, "more") == true;
  for (const json& each : member(range, "kvs")) {
    Etcd::Pair& pair = answer.pairs.emplace_back();
    DUNLIN_ASSIGN(pair.key, from_base64(text_in(each, "key")));
    DUNLIN_ASSIGN(pair.value, from_base64(text_in(each, "value")));
  }
  return {};
}

// Turns an HTTP status other than 200 into an error. Only `io` means that etcd may have acted on
// the request.
Error refusal_of(const RemoteServer::Answer& answer) {
  constexpr std::size_t kShownMax = 200;
  const std::string message = text_in(parse_json(answer.body), "message");
  const std::string text = message.empty() ? "HTTP status " + std::to_string(answer.status)
                                           : message.substr(0, kShownMax);
  const auto says = [&](const char* words) { return message.find(words) != message.npos; };
  if (says("no leader") || says("too many requests")) return {Errc::not_connected, text};
  if (says("invalid auth token") || says("auth store is old")) return {Errc::expired, text};
  if (says("space exceeded")) return {Errc::io, text};  // etcd may apply the write all the same
  if (says("compacted")) return {Errc::compacted, text};
  if (answer.status >= 500 || answer.status == 408 || answer.status == 499) return {Errc::io, text};
  return {Errc::config, "etcd refuses the request; check [consensus]: " + text};
}

}  // namespace

Result<Etcd::Answer> parse_etcd_answer(std::string_view body) {
  const json parsed = parse_json(body);
  const json& header = member(parsed, "header");
  Etcd::Answer answer{text_in(header, "cluster_id"),
                      std::strtoull(text_in(header, "revision").c_str(), nullptr, 10),
                      member(parsed, "succeeded") == true};
  if (answer.cluster.empty() || answer.cluster.find_first_not_of("0123456789") != std::string::npos)
    return {Errc::malformed, "the answer does not come from etcd"};
  DUNLIN_TRY(read_pairs(parsed, answer));
  for (const json& response : member(parsed, "responses"))
    DUNLIN_TRY(read_pairs(member(response, "response_range"), answer));
  return answer;
}

std::optional<Etcd> Etcd::read(config::Table& root) {
  if (!root.has("consensus")) return std::nullopt;
  config::Table table = root.table("consensus");
  const Duration timeout = table.duration("timeout", std::chrono::seconds(5));
  if (timeout < std::chrono::seconds(1) || timeout > std::chrono::seconds(10))
    table.add_error("timeout", "should be between 1s and 10s");
  return Etcd(table, timeout);
}

Etcd::Etcd(config::Table& table, Duration timeout)
    : server_(table, "http", timeout / kAttemptsInTimeout),
      timeout_(timeout),
      prefix_(table.text("prefix")),
      username_(table.text("username")),
      password_(secret_in(table, "password_file")) {}

Result<Etcd::Answer> Etcd::txn(const Txn& txn, const std::stop_token& stop) {
  json compare{{"key", to_base64(txn.expected.key)}, {"result", "EQUAL"}};
  if (txn.expected.value.empty()) {
    compare.update({{"target", "VERSION"}, {"version", 0}});
  } else {
    compare.update({{"target", "VALUE"}, {"value", to_base64(txn.expected.value)}});
  }
  json body{{"compare", json::array({compare})}};
  for (const Pair& put : txn.puts) {
    body["success"].push_back(
        {{"request_put", {{"key", to_base64(put.key)}, {"value", to_base64(put.value)}}}});
  }
  if (txn.erase) body["success"].push_back({{"request_delete_range", json_of(*txn.erase)}});
  for (const Range& range : txn.otherwise)
    body["failure"].push_back({{"request_range", json_of(range)}});
  return call("/v3/kv/txn", body.dump(), !txn.puts.empty(), stop);
}

Result<Etcd::Answer> Etcd::range(const Range& range, const std::stop_token& stop) {
  return call("/v3/kv/range", json_of(range).dump(), false, stop);
}

Result<Etcd::Answer> Etcd::call(const std::string& path, const std::string& body, bool writes,
                                const std::stop_token& stop) {
  const Instant deadline = steady_now() + timeout_;
  bool unsure = false;
  for (std::size_t attempts = 1;; ++attempts) {
    const Result<std::string> text = attempt(path, body, stop);
    if (std::exchange(resent_, false) && writes) unsure = true;
    Result<Answer> answer = text.ok() ? parse_etcd_answer(*text) : text.error();
    if (answer.ok()) {
      answer->repeated = unsure;
      return answer;
    }
    const Error& error = answer.error();
    const bool final = error.code == Errc::config || error.code == Errc::compacted;
    const bool refused = final || error.code == Errc::not_connected || error.code == Errc::expired;
    unsure = unsure || (writes && !refused);
    if (final || stop.stop_requested() || steady_now() >= deadline) {
      if (unsure) return {Errc::timeout, "etcd did not confirm the write (" + error.context + ")"};
      if (final) return error;
      return {Errc::not_connected, "etcd has no quorum or is out of reach (" + error.context + ")"};
    }
    if (attempts % server_.urls() == 0) std::this_thread::sleep_for(kBetweenRounds);
  }
}

// Sends a request to one node, and signs in before if necessary.
Result<std::string> Etcd::attempt(const std::string& path, const std::string& body,
                                  const std::stop_token& stop) {
  if (!username_.empty() && token_.empty()) {
    const json login{{"name", username_}, {"password", password_}};
    const Result<std::string> answer =
        post(kSignInPath, login.dump(-1, ' ', false, json::error_handler_t::replace), stop);
    if (!answer.ok() && answer.error().code == Errc::config) return answer;
    if (!answer.ok()) return {Errc::not_connected, answer.error().context};
    token_ = text_in(parse_json(*answer), "token");
    std::erase_if(token_, [](char c) { return c <= ' '; });  // the token becomes a header
  }
  Result<std::string> answer = post(path, body, stop);
  if (!answer.ok() && answer.error().code == Errc::expired) token_.clear();
  return answer;
}

Result<std::string> Etcd::post(const std::string& path, const std::string& body,
                               const std::stop_token& stop) {
  // The header Hasleader makes a node without a leader refuse the request before it acts on it.
  RemoteServer::Post request{path, {"Grpc-Metadata-Hasleader: true"}, body};
  if (!username_.empty()) request.headers.push_back("Authorization: " + token_);
  DUNLIN_ASSIGN(RemoteServer::Answer answer, server_.post(request, stop));
  resent_ = answer.resent && path != kSignInPath;
  if (answer.status == 200) return std::move(answer.body);
  const Error error = refusal_of(answer);
  if (error.code != Errc::expired) server_.use_next_url();
  return error;
}

}  // namespace dunlin::gateway
