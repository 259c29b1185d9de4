#include "gateway/manage/live_answers.h"

#include "common/base/text/json.h"
#include "common/base/time/wall_clock.h"
#include "common/http/message.h"

namespace dunlin::gateway {

namespace {

using nlohmann::json;

constexpr Duration kFreshFor = std::chrono::seconds(2);
constexpr std::size_t kCachedDevicesMax = 128, kWaitingMax = 64, kItemsMax = 256;

// Returns the parts of `value` that `schema` has, too. A part that is missing or has another type
// takes its value from `schema`. The one item of an array is the schema of all items.
json conformed(const json& value, const json& schema) {
  if (schema.is_object()) {
    json out;
    for (const auto& [key, inner] : schema.items())
      out[key] = conformed(value.contains(key) ? value.at(key) : json(), inner);
    return out;
  }
  if (schema.is_array()) {
    json out = json::array();
    for (std::size_t i = 0; value.is_array() && i < std::min(value.size(), kItemsMax); ++i)
      out.push_back(conformed(value[i], schema[0]));
    return out;
  }
  return value.type() == schema.type() ? value : schema;
}

Result<json> read_answer(const std::string& text, std::string_view schema) {
  DUNLIN_TRY(http::check_brackets(text));
  const json answer = parse_json(text);
  if (!answer.is_object()) return Error{Errc::unsupported, "the device's answer is malformed"};
  if (answer.contains("error"))
    return Error{Errc::unsupported, conformed(answer.at("error"), "").get<std::string>()};
  return conformed(answer, parse_json(schema));
}

}  // namespace

Result<json> system_json(const std::string& answer, UtcMicros now) {
  DUNLIN_ASSIGN(json out, read_answer(answer, R"({
    "addresses": [""], "system": "", "board": "", "uptime_seconds": 0, "log": [""],
    "offers": {"serial_ports": [{"value": "", "label": ""}], "w1_probes": [{"value": "", "label": ""}],
               "i2c_buses": [{"value": "", "label": ""}]},
    "inputs": [{"name": "", "type": "", "state": "", "readings": 0, "last_reading": "",
                "reading_age_us": 0, "error": "", "error_age_us": 0}]})"));
  for (json& input : out["inputs"]) {
    const auto date = [&](const char* text, const std::string& stem) {
      const auto age =
          std::min(input[stem + "_age_us"].get<std::uint64_t>(), static_cast<std::uint64_t>(now));
      input.erase(stem + "_age_us");
      if (input[text] == "") input[text] = nullptr;
      input[stem + "_us"] =
          input[text].is_null() ? json() : json(now - static_cast<UtcMicros>(age));
    };
    date("last_reading", "reading");
    date("error", "error");
  }
  out["live"] = true;
  out["asked_us"] = now;
  return out;
}

Result<json> test_json(const std::string& answer) {
  return read_answer(answer, R"({"works": false, "no_values": false, "errors": [""], "hints": [""],
    "messages": [{"source": "", "raw": "", "readings": [""], "errors": [""]}]})");
}

void SystemCache::get(Questions& questions, const fleet::Device& device, Options options,
                      Reply reply) {
  std::unique_lock lock(mutex_);
  if (entries_.size() >= kCachedDevicesMax && !entries_.contains(device.node)) {
    const auto oldest = std::ranges::min_element(entries_, {}, [](const auto& each) {
      return std::pair(!each.second.waiting.empty(), each.second.asked_at);
    });
    if (oldest->second.waiting.empty()) entries_.erase(oldest);
  }
  Entry& entry = entries_[device.node];
  if (entry.waiting.size() == kWaitingMax)
    return reply(Error{Errc::backpressure, "too many clients wait for this device"});
  const bool is_fresh = !entry.answer.is_null() && steady_now() < entry.asked_at + kFreshFor &&
                        entry.answer["live"] == true &&
                        (!options.with_log || !entry.answer["log"].empty());
  if (is_fresh) {
    json answer = entry.answer;
    if (!options.with_log) answer.erase("log");
    return reply(answer);
  }
  entry.waiting.emplace_back(options, std::move(reply));
  if (entry.waiting.size() > 1) return;
  entry.asked_at = steady_now();
  lock.unlock();
  using enum fleet::Question::Kind;
  const Result<void> asked =
      device.has_budget && !options.may_spend
          ? Error{Errc::not_connected, "the device has a budget, so only an operator can ask it"}
          : questions.ask(device, {options.with_log ? system_and_log : system},
                          std::bind_front(&SystemCache::settle, this, device.node));
  if (!asked.ok()) settle(device.node, asked.error());
}

void SystemCache::settle(const NodeId& node, const Result<std::string>& answer) {
  const Result<json> fresh = answer.ok() ? system_json(*answer, utc_now()) : answer.error();
  const std::lock_guard lock(mutex_);
  Entry& entry = entries_[node];
  if (fresh.ok()) {
    // The last log before an outage is worth keeping.
    json log = entry.answer.is_null() ? json::array() : entry.answer["log"];
    entry.answer = *fresh;
    if (entry.answer["log"].empty()) entry.answer["log"] = std::move(log);
  } else if (!entry.answer.is_null()) {
    entry.answer["live"] = false;
    entry.answer["why"] = fresh.error().context;
  }
  for (const auto& [options, reply] : std::exchange(entry.waiting, {})) {
    json shown = entry.answer;
    if (!options.with_log && shown.is_object()) shown.erase("log");
    reply(shown.is_null() ? fresh : shown);
  }
}

}  // namespace dunlin::gateway
