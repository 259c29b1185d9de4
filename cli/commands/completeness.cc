#include "cli/commands/completeness.h"

#include <unistd.h>

#include <cstdio>

#include "common/base/data_files.h"
#include "common/base/units.h"
#include "common/base/wall_clock.h"
#include "common/formats/format_table.h"
#include "common/storage/blocks.h"
#include "common/storage/log_file.h"

namespace dunlin::cli {

namespace {

// By default, an agent sends a reading within five seconds.
constexpr Duration kInTransit = std::chrono::seconds(10);

// Returns the name of a device whose readings the question wants, and that only the first of two
// answers about the whole fleet awaits.
std::optional<std::string> caught_up(const nlohmann::json& before, const nlohmann::json& after,
                                     const query::Touched& question) {
  const auto is_awaited = [](const nlohmann::json& gap) {
    return gap.at("kind") == "behind" || gap.at("kind") == "silent";
  };
  for (const nlohmann::json& gap : before.at("gaps")) {
    const std::string node = gap.at("node"), name = gap.at("name");
    const bool wanted = (question.devices.has(node) || question.devices.has(name)) &&
                        (gap.at("after_us").is_null() || gap.at("after_us") < question.time_max);
    const auto remains = [&](const nlohmann::json& later) {
      return is_awaited(later) && later.at("node") == node;
    };
    if (is_awaited(gap) && wanted && std::ranges::none_of(after.at("gaps"), remains)) return name;
  }
  return std::nullopt;
}

}  // namespace

std::string completeness_target(const query::Touched& question) {
  std::string target = "/v1/completeness?from=" + std::to_string(question.time_min) +
                       "&to=" + std::to_string(question.time_max);
  for (const std::string& name : question.streams.listed())
    target += "&stream=" + client::escaped(name);
  for (const std::string& name : question.devices.listed())
    target += "&device=" + client::escaped(name);
  return target;
}

void add_wait_complete(NodeCommand& command) {
  command.app
      ->add_flag("--wait-complete{1h}", command.arguments->wait_complete,
                 "Wait for devices that are behind or silent: for an hour, or as in "
                 "--wait-complete=10min. If readings are still missing then, the exit code is 3")
      ->check([](const std::string& text) -> std::string {
        return parse_duration(text).ok() ? "" : "write it like --wait-complete=10min";
      });
}

Result<bool> CompletenessCheck::has_peers() const {
  if (!args_.node.has_files()) return true;
  DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(log_file_in(args_.node.data_dir)));
  DUNLIN_ASSIGN(const bool gateway, storage::has_blocks(db));
  DUNLIN_ASSIGN(const std::int64_t nodes,
                db.query_integer(gateway ? "SELECT count(*) FROM nodes"
                                         : "SELECT count(DISTINCT node) FROM streams"));
  // A running gateway may have heard of nodes that it has not stored yet.
  return nodes > 1 || (gateway && ::access(args_.node.socket().c_str(), W_OK) == 0);
}

Result<nlohmann::json> CompletenessCheck::ask_once(const query::Touched& question) const {
  DUNLIN_ASSIGN(const auto node, open_node(args_.node));
  return node->ask(completeness_target(question));
}

Result<void> CompletenessCheck::ask(const query::Touched& question) {
  DUNLIN_ASSIGN(const bool peers, has_peers());
  if (question.empty() || !peers) return {};
  DUNLIN_ASSIGN(const Duration patience, parse_duration(waits() ? args_.wait_complete : "0s"));
  const Instant deadline = steady_now() + patience;
  const UtcMicros settled =
      question.time_max <= utc_now() ? question.time_max + kInTransit.count() : 0;
  for (Duration pause = std::chrono::milliseconds(100);; pause += pause / 2) {
    const bool early = utc_now() < settled;
    const Result<nlohmann::json> answer = ask_once(question);
    if (answer.ok()) {
      take(*answer);
    } else if (waits() && answer.error().reason != client::kNotRunning &&
               answer.error().reason != client::kNoAnswer && answer.error().code != Errc::timeout) {
      return {answer.error().code, "cannot wait for readings: " + answer.error().context};
    } else if (answer.error().reason == client::kNotRunning) {
      note_ = "The node is not running, so newer readings of other devices are missing.";
    } else if (answer.error().code != Errc::not_found) {  // version 0.1 lacks the endpoint
      note_ = "The node did not say how complete the answer is: " + answer.error().context + ".";
    }
    if (!waits()) return {};
    if (answer.ok() && answer->at("may_change_from_us").is_null() && !early) return {};
    const Duration left = deadline - steady_now();
    gave_up_ = left <= Duration{};
    if (gave_up_) return {};
    report_progress("waiting for missing readings");
    pause = std::min<Duration>(pause, std::chrono::seconds(5));
    std::this_thread::sleep_for(std::min(pause, left));
  }
}

// The question is known only afterwards, when the node may have readings that the query has not
// seen.
Result<void> CompletenessCheck::ask_around(const std::function<Result<query::Touched>()>& run) {
  DUNLIN_ASSIGN(const bool peers, has_peers());
  query::Touched all;
  all.add({{}, {}, std::numeric_limits<UtcMicros>::min(), std::numeric_limits<UtcMicros>::max()});
  const Result<nlohmann::json> before = peers ? ask_once(all) : Error{Errc::not_found, "no peers"};
  DUNLIN_ASSIGN(const query::Touched question, run());
  DUNLIN_TRY(ask(question));
  if (question.empty() || !before.ok() || before->at("gaps").empty()) return {};
  const Result<nlohmann::json> after = ask_once(all);
  if (const auto name = after.ok() ? caught_up(*before, *after, question) : std::nullopt)
    note_ += (note_.empty() ? "" : " ") + *name +
             " caught up while the query ran, so the answer may lack its readings.";
  return {};
}

void CompletenessCheck::take(const nlohmann::json& completeness) {
  note_ = completeness.is_object() ? completeness.value("note", "") : "";
}

query::Touched CompletenessCheck::question_in(const nlohmann::json& completeness) {
  query::Touched touched;
  if (!completeness.is_object() || !completeness.at("question").is_object()) return touched;
  const nlohmann::json& question = completeness.at("question");
  const auto streams = question.at("stream").get<std::vector<std::string>>();
  const auto devices = question.at("device").get<std::vector<std::string>>();
  touched.add(
      {streams, devices, question.at("from").get<UtcMicros>(), question.at("to").get<UtcMicros>()});
  return touched;
}

int CompletenessCheck::finish() const {
  std::fflush(stdout);
  if (!note_.empty()) std::fprintf(stderr, "Note: %s\n", query::printable(note_).c_str());
  if (!gave_up_) return kOk;
  std::fprintf(stderr, "dunlin: the readings were not complete after %s\n",
               args_.wait_complete.c_str());
  return kIncomplete;
}

}  // namespace dunlin::cli
