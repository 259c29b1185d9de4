#include "gateway/sinks/prometheus/markers.h"

#include <bit>
#include <charconv>
#include <nlohmann/json.hpp>

#include "common/telemetry/log.h"
#include "gateway/sinks/engine_parts.h"

namespace dunlin::gateway::remote_write {

Result<std::set<std::int64_t>> marker_values(std::string_view answer) {
  using nlohmann::json;
  const Error wrong{Errc::malformed,
                    "the answer to a query is not that of Prometheus; let the "
                    "url of [sink.query] end with /api/v1/query"};
  const json parsed = json::parse(answer, nullptr, false);
  const auto member = [](const json& object, const char* key) -> const json& {
    static const json kAbsent;
    return object.contains(key) ? object[key] : kAbsent;
  };
  const json& result = member(member(parsed, "data"), "result");
  if (!result.is_array()) return wrong;
  std::set<std::int64_t> values;
  const auto take = [&](const json& sample) {
    if (!sample.is_array() || sample.size() != 2 || !sample[1].is_string()) return false;
    const std::string& text = sample[1].get_ref<const std::string&>();
    double value = 0;
    std::from_chars(text.data(), text.data() + text.size(), value);
    return value > 0 && value < 1e12 && (values.insert(static_cast<std::int64_t>(value)), true);
  };
  for (const json& series : result) {
    if (series.contains("value") && !take(series["value"])) return wrong;
    for (const json& sample : member(series, "values")) {
      if (!take(sample)) return wrong;
    }
  }
  return values;
}

Markers::Markers(const RemoteServer& query, const EngineUser& user, Duration settle, int& blind)
    : query_(query),
      user_(user),
      path_(user.folder + "/journal"),
      settle_(settle / std::chrono::seconds(1)),
      blind_(blind) {}

Result<std::set<std::int64_t>> Markers::ask(const std::string& function, std::int64_t seconds,
                                            std::int64_t until) {
  // Decoded, this is NAME{feeder="ID"}[60s].
  const std::string range = std::string(kMarkerName) + "%7Bfeeder%3D%22" +
                            identifier(user_.feeder) + "%22%7D%5B" + std::to_string(seconds) +
                            "s%5D";
  // Without nocache, VictoriaMetrics ignores the last 30 seconds.
  const std::string form = "nocache=1&time=" + std::to_string(until) +
                           "&query=" + (function.empty() ? range : function + "(" + range + ")");
  const Result<RemoteServer::Answer> answer = query_.post({.body = form}, user_.stop);
  if (!answer.ok()) return {answer.error().code, "no answer to a query: " + answer.error().context};
  if (answer->status != 200) return refusal_of("the URL for queries", *answer);
  return marker_values(answer->body);
}

// Forgets the entries for which no marker vouches.
Result<void> Markers::rewind() {
  std::int64_t newest = 0;
  for (const std::int64_t seconds : {600, 86'400, 30 * 86'400, 400 * 86'400}) {
    if (newest != 0 || journal_->mark == 0) break;
    DUNLIN_ASSIGN(const auto found, ask("max_over_time", seconds, journal_->mark));
    if (!found.empty()) newest = std::min(*found.rbegin(), journal_->mark);
  }
  journal_->records.erase(journal_->records.upper_bound(newest - settle_), journal_->records.end());
  journal_->mark = newest;
  unseen_.clear();
  return {};
}

Result<bool> Markers::check(std::int64_t now) {
  if (!journal_) {
    DUNLIN_ASSIGN(journal_, Journal::read(path_));
    DUNLIN_TRY(rewind());
  }
  std::int64_t& mark = journal_->mark;
  const std::int64_t from = mark != 0 ? mark : unseen_.empty() ? now : unseen_.front();
  now = std::max(now, from);
  // While we are blind, each connection ends after one marker, so look for those of earlier ones.
  DUNLIN_ASSIGN(const auto seen, ask("", now - from + 1 + (is_blind() ? 600 : 0), now));
  bool lost = mark != 0 && !seen.contains(mark);
  for (; !lost && !unseen_.empty() && seen.contains(unseen_.front()); unseen_.pop_front())
    mark = unseen_.front();
  // A server may take a while to show a sample.
  lost |= !unseen_.empty() && now - unseen_.front() > settle_ / 2;
  blind_ = seen.empty() ? blind_ + (lost ? 1 : 0) : 0;
  if (lost) DUNLIN_TRY(rewind());
  thin_out(now);
  if (now - saved_ >= settle_) save(), saved_ = now;
  return lost;
}

// Merges old records into later ones, so that about three remain for each doubling of the age.
void Markers::thin_out(std::int64_t now) {
  auto& records = journal_->records;
  for (auto old = records.begin(); old != records.end() && std::next(old) != records.end();) {
    const auto later = std::next(old);
    const auto period = static_cast<std::int64_t>(std::bit_floor(
        static_cast<std::uint64_t>(std::max<std::int64_t>((now - old->first) / 2, 1))));
    if (old->first / period == later->first / period) {
      journal_->add(later->first, old->second);
      records.erase(old);
    }
    old = later;
  }
}

// An old file only makes the sink send more again, so a full disk need not stop the sink.
void Markers::save() const {
  if (const Result<void> saved = journal_ ? journal_->write(path_) : Result<void>(); !saved.ok())
    log::warn("sink_problem", {{"sink", user_.sink}, {"error", saved.error().message()}});
}

Result<void> Markers::erase(const Entries& entries) {
  journal_->erase(entries);
  return journal_->write(path_);
}

}  // namespace dunlin::gateway::remote_write
