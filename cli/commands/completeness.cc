#include "cli/commands/completeness.h"

#include <sys/socket.h>

#include <cstdio>
#include <thread>

#include "common/base/data_files.h"
#include "common/base/text/text.h"
#include "common/base/text/units.h"
#include "common/base/time/wall_clock.h"
#include "common/node/journal_records.h"
#include "common/node/local_socket.h"
#include "common/query/output/format_table.h"
#include "common/query/warnings_json.h"

namespace dunlin::cli {

namespace {

// By default, an agent sends a reading within five seconds.
constexpr Duration kInTransit = std::chrono::seconds(10);

bool is_stopped(const std::string& data_dir) {
  const auto socket = node::LocalSocket::connect(data_dir, kCommandSocket, SOCK_STREAM);
  return !socket.ok() && socket.error().code == Errc::closed;
}

}  // namespace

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
  return node::has_peers(args_.node.data_dir);
}

Result<void> CompletenessCheck::take_snapshot() {
  DUNLIN_ASSIGN(const bool peers, has_peers());
  const Result<std::shared_ptr<NodeClient>> node = open_node(args_.node);
  snapshot_ = "&snapshot=none";  // the node treats an unknown snapshot as incomplete
  if (peers && node.ok()) snapshot_ = client::snapshot_parameter(**node);
  return {};
}

Result<void> CompletenessCheck::ask(const series::ReadSet& question) {
  DUNLIN_ASSIGN(const bool peers, has_peers());
  Warnings of_journal;
  if (!question.empty() && args_.node.has_files() && is_stopped(args_.node.data_dir)) {
    const std::uint64_t waiting =
        node::journal::count_waiting_rows(log_file_in(args_.node.data_dir) + kJournalSuffix);
    if (waiting > 0)
      warnings_ = of_journal = {
          {Warning::Code::incomplete, "The node was killed, and its next start will add the last " +
                                          count_of(waiting, "reading") + "."}};
  }
  if (question.empty() || !peers) return {};
  DUNLIN_ASSIGN(const Duration patience, parse_duration(waits() ? args_.wait_complete : "0s"));
  const Instant deadline = steady_now() + patience;
  const UtcMicros settled =
      question.time_max <= utc_now() ? question.time_max + kInTransit.count() : 0;
  for (Duration pause = std::chrono::milliseconds(100);; pause += pause / 2) {
    const bool early = utc_now() < settled;
    const Result<std::shared_ptr<NodeClient>> node = open_node(args_.node);
    const Result<nlohmann::json> answer =
        node.ok() ? (*node)->ask(completeness_target(question) + snapshot_) : node.error();
    if (answer.ok()) {
      take(*answer);
    } else if (waits() && answer.error().reason != client::kNotRunning &&
               answer.error().reason != client::kNoAnswer && answer.error().code != Errc::timeout) {
      return {answer.error().code, "cannot wait for readings: " + answer.error().context};
    } else {
      warnings_ = of_journal;
      warnings_.push_back({Warning::Code::incomplete, client::unanswered_note(answer.error())});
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

void CompletenessCheck::take(const nlohmann::json& completeness) {
  warnings_ = query::warnings_in(completeness);
}

series::ReadSet CompletenessCheck::question_in(const nlohmann::json& completeness) {
  series::ReadSet read_set;
  if (!completeness.is_object() || !completeness.at("question").is_object()) return read_set;
  const nlohmann::json& question = completeness.at("question");
  const auto streams = question.at("stream").get<std::vector<std::string>>();
  const auto devices = question.at("device").get<std::vector<std::string>>();
  read_set.add(
      {streams, devices, question.at("from").get<UtcMicros>(), question.at("to").get<UtcMicros>()});
  return read_set;
}

int CompletenessCheck::finish() const {
  std::fflush(stdout);
  std::ranges::for_each(warnings_, query::print_warning);
  if (!gave_up_) return kOk;
  std::fprintf(stderr, "dunlin: the readings were not complete after %s\n",
               args_.wait_complete.c_str());
  return kIncomplete;
}

}  // namespace dunlin::cli
