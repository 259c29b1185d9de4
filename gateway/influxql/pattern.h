#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/storage/sandbox/regexp.h"

namespace dunlin::influxql {

// A regular expression of a query. It remembers recent answers, so it is for one thread.
class Pattern {
 public:
  // `text` is what stands between the slashes. Returns `invalid_argument` for a bad pattern.
  // Grafana writes a variable as (a|b). Such a list may have any length, also with ^ or $.
  static Result<Pattern> compile(std::string_view text);

  // Returns whether the pattern matches anywhere. The answer is void once `expired` returns true.
  bool matches(std::string_view text, const std::function<bool()>& expired) const;
  // Returns all texts that match, sorted, for a pattern such as ^(a|b)$. Otherwise returns null.
  const std::vector<std::string>* literals() const {
    return !regexp_ && at_start_ && at_end_ ? &literals_ : nullptr;
  }
  const std::string& text() const { return text_; }

 private:
  std::string text_;
  std::optional<storage::Regexp> regexp_;
  std::vector<std::string> literals_;
  bool at_start_ = false, at_end_ = false;  // the anchors around `literals_`
  mutable std::map<std::string, bool, std::less<>> known_;
};

}  // namespace dunlin::influxql
