#pragma once

#include <functional>
#include <optional>

#include "common/series/catalog.h"
#include "common/series/read_set.h"
#include "common/web/api/read/missing_readings.h"
#include "common/web/http/message.h"

namespace dunlin::api {

// Says how complete the answer to a question is (docs/reference/http.md, "Completeness").
class Completeness {
 public:
  // The cost grows with the number of logs.
  Completeness(const MissingReadings& missing, const query::Catalog& catalog,
               query::ReadSet read_set);
  // Returns false if the answer surely has no note. This is cheap while few devices have gaps.
  static bool is_in_doubt(const MissingReadings& missing, const query::ReadSet& read_set);

  bool complete() const {
    return gaps_.empty() && doubt_.empty() && read_set_.withheld.exact() && !read_set_.expired;
  }
  bool has_note() const { return !complete() || !read_set_.warnings().empty(); }
  // Returns some sentences for people, or "" if the answer is complete and has only raw readings.
  std::string note() const;
  std::string to_json() const;

 private:
  using Gap = MissingReadings::Gap;
  std::string describe(const Gap& gap) const;
  std::optional<UtcMicros> may_change_from() const;

  query::ReadSet read_set_;
  std::string doubt_;
  std::vector<Gap> gaps_;  // at most one for each device and kind, in the order of MissingReadings
  std::size_t devices_ = 0, affected_ = 0;
};

// Assesses what a Reader has been asked so far. Returns nothing if there is nothing to say.
using AssessAnswer = std::function<std::optional<Completeness>()>;

// Returns the question of GET /v1/completeness.
Result<query::ReadSet> read_set_of(const http::Request& request);

}  // namespace dunlin::api
