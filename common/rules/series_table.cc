#include "common/rules/series_table.h"

#include <set>

namespace dunlin::manage {

std::string busiest_tag(std::span<const std::string_view> keys) {
  std::map<std::string, std::set<std::size_t>> hashes;  // of the values, by tag
  for (const std::string_view key : keys) {
    for (const auto& [tag, value] : tags_of_series(key))
      hashes[tag].insert(std::hash<std::string>()(value));
  }
  const auto most =
      std::ranges::max_element(hashes, {}, [](const auto& each) { return each.second.size(); });
  return most == hashes.end() ? "" : value_text(most->first);
}

}  // namespace dunlin::manage
