#pragma once

#include <set>
#include <unordered_map>

#include "gateway/sinks/batch.h"

namespace dunlin::gateway {

// Limits the series that devices can make an output keep, such as the time series of Prometheus or
// the entities of Home Assistant. A series that was admitted once goes on at the limit. The file
// `series` in the sink's folder keeps that true across restarts. Not thread-safe.
class SeriesLimit {
 public:
  struct Limits {
    // The series with tags of one stream may take nine tenths of `per_device`. So a tag that
    // differs in every reading leaves room for the device's other streams.
    std::size_t per_device = 0, total = 0;
    std::int64_t idle_days = 0;  // a series without readings for longer frees its place; 0: never
  };
  explicit SeriesLimit(Limits limits) : limits_(limits) {}

  // Reads the file at the first call. Later calls forget idle series, and save changes now and
  // then. Returns why the file cannot be read or written, or "".
  std::string maintain(const std::string& folder, UtcMicros now);
  // Saves the changes at once. The next maintain() reports a failure.
  void save();

  // Returns whether a series was admitted before, or is admitted now. `id` identifies the series
  // within its device and stream.
  bool admit(const series::Catalog::Log& device, const std::string& stream, const Tags& tags,
             std::string_view id);
  // Names the streams whose series were refused since the last call, each with the tag that has the
  // most values. Returns "" if no series was refused.
  std::string take_refusals();

 private:
  using Days = std::unordered_map<std::uint64_t, std::int64_t>;  // last use, by the hash of an id
  struct Device {
    std::size_t count = 0;
    std::map<std::uint64_t, Days> streams;  // by the hash of the name; 0 has all without tags
  };
  // A series, as the file stores it.
  struct Record {
    NodeId node;
    std::uint64_t stream = 0, series = 0;
    std::int64_t day = 0;
  };
  // The smallest hashes of the values that a tag has had in refused series. The more values a tag
  // has, the smaller these hashes are (the estimator "k minimum values").
  using Sketch = std::set<std::uint64_t>;
  using Crowded = std::pair<std::string, std::string>;  // the names of a device and its stream

  bool use(const Record& record);
  Result<void> load();
  void forget_idle();
  void note_refusal(Crowded stream, const Tags& tags);

  const Limits limits_;
  std::map<NodeId, Device> devices_;
  std::size_t count_ = 0;
  std::int64_t today_ = 0;  // days since 1970
  std::string path_, problem_;
  bool changed_ = false;
  Instant next_save_{};
  std::map<Crowded, std::map<std::string, Sketch>> sketches_;
  std::set<Crowded> refused_;
};

}  // namespace dunlin::gateway
