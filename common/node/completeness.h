#pragma once

#include <functional>
#include <optional>

#include "common/node/missing_readings.h"
#include "common/query/query.h"
#include "common/series/catalog.h"
#include "common/series/warnings/read_set.h"

namespace dunlin::node {

// Says how complete the answer to a question is (docs/reference/http.md, "Completeness").
class Completeness {
 public:
  // The cost grows with the number of logs.
  Completeness(const MissingReadings& missing, const series::Catalog& catalog,
               series::ReadSet read_set);
  // Returns false if the answer is surely not notable. This is cheap while few devices have gaps.
  static bool is_in_doubt(const MissingReadings& missing, const series::ReadSet& read_set);

  bool complete() const {
    return gaps_.empty() && doubt_.empty() && read_set_.withheld.exact() && !read_set_.expired &&
           read_set_.gaps.empty();
  }
  bool is_notable() const {
    return !complete() || !read_set_.withheld.empty() || !read_set_.warnings().empty();
  }
  // Returns sentences about the readings that have not reached this node, or "".
  std::string lateness() const;
  // Returns lateness(), followed by the warnings of the scans.
  Warnings warnings() const;
  std::string note() const;  // joins the texts of warnings()
  // Counts the gaps and warnings. A further example in a known warning does not count.
  std::size_t findings() const;
  std::string to_json() const;

 private:
  std::vector<series::ReadSet::Note> notes() const;  // returns warnings() in parts
  using Gap = MissingReadings::Gap;
  std::string describe(const Gap& gap) const;
  std::optional<UtcMicros> may_change_from() const;

  series::ReadSet read_set_;
  std::string doubt_;
  std::vector<Gap> gaps_;  // at most one for each device and kind, in the order of MissingReadings
  std::size_t devices_ = 0, affected_ = 0;
};

// Assesses what a Reader has been asked so far. Returns nothing if there is nothing to say.
using AssessAnswer = std::function<std::optional<Completeness>()>;

// Clears the read set of `reader`, which must outlive the function. Call it right before a query.
// With `always`, the function also assesses complete answers.
AssessAnswer begin_assessment(std::shared_ptr<const MissingReadings> missing, query::Reader& reader,
                              bool always = false);
// Assesses a question without running it.
Result<Completeness> assess_question(const MissingReadings& missing, query::Reader& reader,
                                     const series::ReadSet& question);

}  // namespace dunlin::node
