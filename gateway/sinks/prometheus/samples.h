#pragma once

#include <set>
#include <span>

#include "gateway/sinks/output.h"
#include "gateway/sinks/series_limit.h"

namespace dunlin::gateway::remote_write {

// Encodes the labels of a series, and leaves out empty ones.
std::string encode_labels(const std::map<std::string_view, std::string_view>& labels);

// Returns the name of a tag's label. The name is valid, and differs from the labels of other tags
// and from those that each reading has.
std::string label_of_tag(const std::string& tag);

struct Sample {
  // The series' labels, as encode_labels() returns them. All samples of a series must point to the
  // same string, because series are compared by this address.
  const std::string* labels = nullptr;
  std::int64_t millis = 0;
  double value = 0;
  std::size_t reading = 0;  // the index of the sample's reading in its batch
};
// Returns the body of a request of Prometheus's remote write protocol 1.0.
std::string encode_request(std::span<const Sample> samples);

// The samples of a batch, ordered by series and time.
class Samples {
 public:
  // A reading older than `late_before` also gets a sample in dunlin_reading_late. Both times are
  // UTC.
  struct Times {
    UtcMicros now, late_before;
  };
  Samples(const Batch& batch, SeriesLimit& limit, Times times);
  Samples(const Samples&) = delete;

  std::span<Sample> all() { return samples_; }
  // Counts a reading as refused. A reading counts once, even if several of its values are refused.
  void refuse(std::size_t reading, std::string_view reason);
  Output::Refused refused() const { return refusals_; }

 private:
  // The encoded labels for the readings with one set of tags: of each field of their schema, and
  // then of dunlin_reading_late. Empty until the first sample; null if SeriesLimit has refused it.
  using Labels = std::vector<std::optional<const std::string*>>;
  // Returns the encoded labels of a field's series, or null if SeriesLimit does not admit the
  // series. If `field` is null, returns the labels of the series dunlin_reading_late.
  const std::string* series_of(const Block& block, const Tags& tags, const Field* field);
  void add(const Block& block);
  // Decides between two samples with the same series and millisecond, and keeps one in `kept`.
  void choose(Sample& kept, const Sample& other);

  SeriesLimit& limit_;
  const Times times_;
  std::set<std::string> series_;
  std::map<std::tuple<const void*, const void*, Tags>, Labels> found_;  // by log, schema and tags
  std::vector<Sample> samples_;
  struct Source {
    const Block* block = nullptr;
    std::size_t at = 0;
  };
  std::vector<Source> readings_;
  std::set<std::size_t> refused_;
  Output::Refused refusals_;
};

}  // namespace dunlin::gateway::remote_write
