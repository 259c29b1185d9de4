#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "gateway/sinks/prometheus/samples.h"
#include "gateway/sinks/sink_labels.h"

namespace dunlin::gateway::remote_write {

// Writes the series dunlin_node_label over one connection (docs/reference/sinks.md). Its regular
// samples lie on whole minutes, so those of several gateways and of repeated batches coincide.
// Errors are those of `post`; call again after one. Times are UTC.
class LabelSeries {
 public:
  // Sends a request. Returns the server's objection if it refuses the samples.
  using Post = std::function<Result<std::optional<std::string>>(std::span<const Sample>)>;
  // The encoded labels of the series that are running at the server.
  using Running = std::set<std::string>;

  // The caller owns `running`, so that the next connection can end a series of this one.
  LabelSeries(Post post, Running& running) : post_(std::move(post)), running_(running) {}

  // Continues each series once a minute. Begins and ends series at once if `labels` is another
  // object than in the last call. Does nothing if it is null.
  Result<void> keep_up(const std::shared_ptr<const SinkLabels>& labels, UtcMicros now);
  // Writes samples of the labels for the minutes before and after each reading that is older than
  // the present minute. Skips those that the server refuses, as it then refuses the readings, too.
  Result<void> cover(const Batch& batch, const SinkLabels& labels, UtcMicros now);
  // Says why the server has refused the samples for some minutes; "" if it has not.
  std::string problem() const;

 private:
  // Returns the last objection of the server.
  Result<std::optional<std::string>> send(std::span<const Sample> samples);
  // Sends the newest of the samples, as far back as the server takes them.
  Result<void> send_newest(std::vector<Sample>& samples);

  const Post post_;
  Running& running_;
  std::shared_ptr<const SinkLabels> labels_;  // those of the last keep_up()
  std::int64_t minute_ = 0;                   // of the last keep_up(), in milliseconds
  int refused_minutes_ = 0;
  std::string objection_;
};

}  // namespace dunlin::gateway::remote_write
