#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/text/text.h"
#include "common/series/catalog.h"

namespace dunlin::series {

// Returns a name that SQL can take. A zero byte would end the text of a statement.
std::string sql_name_of(std::string name);

// Finds the names that differ from another one only in case.
class NameSpellings {
 public:
  void add(std::string_view name) {
    const auto [known, is_new] = first_spelling_.try_emplace(lower(name), name);
    if (!is_new && known->second != name) ambiguous_.insert(known->first);
  }

  // Returns a name that SQL can tell from all others.
  std::string distinct(std::string_view name) const {
    const bool is_ambiguous = !ambiguous_.empty() && ambiguous_.contains(lower(name));
    return is_ambiguous ? Catalog::mark_capitals(name) : std::string(name);
  }

 private:
  // The keys of both are in lower case.
  std::map<std::string, std::string> first_spelling_;
  std::set<std::string> ambiguous_;
};

// Returns the SQL column of each field. A field whose name is taken, by a fixed column or by an
// earlier field, gets a suffix such as _2.
std::vector<std::string> sql_columns_of(const std::vector<Field>& fields,
                                        const NameSpellings& spellings);

}  // namespace dunlin::series
