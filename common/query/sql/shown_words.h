#pragma once

#include <set>
#include <string>
#include <string_view>
#include <unordered_set>

#include "common/query/series_names.h"
#include "common/series/snapshot.h"

namespace dunlin::query {

// A *source* is a column that may have words among its numbers. A field of a stream's table is
// named by Catalog::Column::declared, and the others by these constants.
inline constexpr char kSamplesSource[] = "$samples", kLatestSource[] = "$latest",
                      kValueAtSource[] = "$value_at", kAnySource[] = "$any";
using WordSources = std::set<std::string, std::less<>>;

// The name of an SQL function that returns its argument, or NULL for a word among numbers.
inline constexpr char kSkipWord[] = "skip_word";

// Decides for the running statement which words its tables show. Other words are NULL.
class ShownWords {
 public:
  // Begins a statement. rewrite_words() finds its sources.
  void start(WordSources sources);
  // Returns whether a table shows this word of a source. If so, skip_word() knows it from now on.
  bool show(std::string_view source, std::string_view word);
  // Returns whether a text is such a word. The texts of fields without numbers are not.
  bool is_word(std::string_view text) const;
  bool any() const { return !hashes_.empty(); }  // whether the statement has got a word

 private:
  WordSources sources_;
  std::unordered_set<std::size_t> hashes_;  // once it is full, every text counts as a word
};

// Registers skip_word(), which uses Snapshot::words.
Result<void> register_skip_word(Snapshot& context);

}  // namespace dunlin::query
