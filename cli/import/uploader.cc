#include "cli/import/uploader.h"

#include <algorithm>
#include <utility>

namespace dunlin::cli {

void LineCounts::name_error(std::uint64_t line, const std::string& why) {
  errors.emplace(line, why);
  if (errors.size() > kErrorsMax) errors.erase(std::prev(errors.end()));
}

Uploader::Uploader(Destination destination, LineCounts& counts)
    : destination_(std::move(destination)), counts_(counts) {}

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
  answer_ = std::async(std::launch::async, [this] {
    return destination_.post({sent_.database, sent_.body, to_hex(chain_), again_});
  });
  return {};
}

Result<void> Uploader::await_answer() {
  if (!answer_.valid()) return {};
  DUNLIN_ASSIGN(const LineCounts answer, answer_.get());
  const std::uint64_t lines = sent_.lines.size();
  counts_.stored += answer.stored;
  counts_.refused += answer.refused;
  // A stored batch may replace values of the following ones, so they must be stored after it.
  again_ = again_ || !answer.repeated;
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
  return {};
}

}  // namespace dunlin::cli
