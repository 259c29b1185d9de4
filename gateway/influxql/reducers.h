#pragma once

#include <deque>
#include <unordered_set>

#include "common/series/batch.h"
#include "gateway/influxql/plan.h"

namespace dunlin::influxql {

// A value at a time.
struct Sample {
  std::int64_t time = 0;
  Datum value = {};
  // The fields and then the tags of a selected reading, if the statement shows them; else null.
  const Datum* beside = nullptr;
};

// Owns the texts and rows of the samples of one group.
class SampleStore {
 public:
  // Both functions return copies that are valid until clear(). Equal texts get equal addresses.
  Datum keep(const Datum& value);
  Sample keep(const Sample& sample, std::size_t width);  // `width` is the size of `beside`
  std::size_t bytes() const { return bytes_; }
  void clear();

 private:
  std::unordered_set<std::string> texts_;
  std::deque<std::vector<Datum>> rows_;
  std::size_t bytes_ = 0;
};

// Returns count, mean, sum, spread, min or max of values that have the type `type`.
Datum reduce_totals(Reduce reduce, const series::Totals& totals, Type type);

// Reduces the values of one bucket after the other.
class Reducer {
 public:
  struct Setting {
    const Call& call;  // its names are bound
    Type type;         // of its input
    SampleStore& store;
    const std::function<bool()>& expired;
    std::size_t fields = 0, width = 0;  // of Sample::beside: its fields, and its whole size
  };
  struct Bucket {
    std::int64_t start = 0, end = 0;  // the end is the start of the next bucket
    const Sample* next = nullptr;     // the first sample after the bucket; null if there is none
  };
  // Everything in `setting` must outlive the reducer.
  static std::unique_ptr<Reducer> make(const Setting& setting);
  virtual ~Reducer() = default;

  // Takes a value of a type that the call takes. It is valid only during this call. Values come by
  // rising time, or in any order for a function that does not depend on it.
  virtual void add(const Sample& sample) = 0;
  // Takes deleted readings. `sample` is the one that a selector would choose, or the first.
  virtual void merge(const Sample& sample, const series::Rollup& /*run*/) { add(sample); }
  // Appends the results of a bucket that has values, and begins the next one. Selectors give the
  // times of their readings, and the other functions the start of the bucket.
  virtual void finish(const Bucket& bucket, std::vector<Sample>& out) = 0;
  virtual std::size_t bytes() const { return 0; }  // what it holds beside the store
};

}  // namespace dunlin::influxql
