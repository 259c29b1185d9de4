#include "cli/import/uploader.h"

#include <algorithm>
#include <deque>
#include <filesystem>
#include <utility>

#include "common/base/openssl_sha256.h"

namespace dunlin::cli {

namespace {

// The journal forgets its oldest batches beyond this number, which stands for 18 GB of lines.
constexpr std::size_t kJournalBatchesMax = 20'000;

}  // namespace

void LineCounts::name_error(std::uint64_t line, const std::string& why) {
  errors.emplace(line, why);
  if (errors.size() > kErrorsMax) errors.erase(std::prev(errors.end()));
}

Uploader::Uploader(Destination destination, LineCounts& counts)
    : destination_(std::move(destination)),
      counts_(counts),
      chain_(sha256(as_bytes(destination_.node_id + destination_.corrections))) {
  use_openssl_sha256();
  if (!destination_.journal.empty()) open_journal();
}

// A line of the journal has the hash of a batch, the number of its refused lines, and a full stop.
// A crash may cut a line or lose it, and then that batch is only sent again.
void Uploader::open_journal() {
  std::deque<std::string> lines;
  std::ifstream earlier(destination_.journal);
  for (std::string line; std::getline(earlier, line);) {
    const std::size_t blank = line.find(' ');
    if (blank == line.npos || !line.ends_with('.')) continue;
    confirmed_[line.substr(0, blank)] = std::strtoull(line.c_str() + blank, nullptr, 10);
    lines.push_back(line);
  }
  std::error_code ignored;  // has_journal() tells of a failure
  std::filesystem::create_directories(std::filesystem::path(destination_.journal).parent_path(),
                                      ignored);
  if (lines.size() > 2 * kJournalBatchesMax) {
    std::ofstream shorter(destination_.journal);
    for (std::size_t i = lines.size() - kJournalBatchesMax; i < lines.size(); ++i)
      shorter << lines[i] << '\n';
  }
  journal_.open(destination_.journal, std::ios::app);
  if (destination_.again) confirmed_.clear();
}

Result<void> Uploader::add(const Line& line) {
  const bool plain = line.database.empty();
  Batch& batch = plain ? readings_ : points_;
  // Keep equal readings in one batch. In the next one, the node would take them for known ones.
  const bool may_equal = plain && line.time_ns == batch.last_time_ns;
  if (batch.database != line.database || batch.body.size() >= kBatchBytes * (may_equal ? 4 : 1)) {
    DUNLIN_TRY(send(batch));
    batch.database = line.database;
  }
  batch.lines.emplace_back(batch.line_feeds + 1, line.number);
  batch.line_feeds += 1;
  if (line.fields.find('\n') != line.fields.npos)
    batch.line_feeds += static_cast<std::uint64_t>(std::ranges::count(line.fields, '\n'));
  batch.last_time_ns = line.time_ns;
  batch.body.append(line.series).append(" ").append(line.fields).append(" ");
  batch.body.append(std::to_string(line.time_ns)).append("\n");
  return {};
}

Result<void> Uploader::finish() {
  DUNLIN_TRY(send(points_));
  DUNLIN_TRY(send(readings_));
  return await_answer();
}

Result<void> Uploader::send(Batch& batch) {
  if (batch.lines.empty()) return {};
  const Hash chain = sha256({chain_, as_bytes(batch.database + "\n"), as_bytes(batch.body)});
  DUNLIN_TRY(await_answer());
  chain_ = chain;
  sent_ = std::exchange(batch, Batch());
  const auto earlier = confirmed_.find(to_hex(chain_));
  if (earlier == confirmed_.end()) {
    // This batch may replace values of the following ones, so they must be sent after it.
    confirmed_.clear();
    answer_ = std::async(std::launch::async,
                         [this] { return destination_.post(sent_.database, sent_.body); });
    return {};
  }
  const std::uint64_t refused = std::min<std::uint64_t>(earlier->second, sent_.lines.size());
  counts_.refused += refused;
  counts_.resumed += sent_.lines.size() - refused;
  return {};
}

Result<void> Uploader::await_answer() {
  if (!answer_.valid()) return {};
  DUNLIN_ASSIGN(const LineCounts answer, answer_.get());
  const std::uint64_t lines = sent_.lines.size();
  counts_.stored += answer.stored;
  counts_.refused += answer.refused;
  counts_.known += lines - std::min(lines, answer.stored + answer.refused + answer.uncertain);
  for (const auto& [in_body, why] : answer.errors) {
    const auto behind = std::ranges::upper_bound(sent_.lines, in_body, {},
                                                 &std::pair<std::uint64_t, std::uint64_t>::first);
    if (behind == sent_.lines.begin()) {
      counts_.name_error(behind->second, "in this line or another: " + why);
    } else {
      counts_.name_error((behind - 1)->second, why);
    }
  }
  if (answer.uncertain > 0) return {};  // a repeat must send them again
  journal_ << to_hex(chain_) << ' ' << answer.refused << ".\n" << std::flush;
  return {};
}

}  // namespace dunlin::cli
