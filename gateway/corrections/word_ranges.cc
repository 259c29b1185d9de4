#include "gateway/corrections/word_ranges.h"

namespace dunlin::corrections {

std::string text_between(const std::string& sql, const Words& words, std::size_t first,
                         std::size_t end) {
  return first >= end ? ""
                      : sql.substr(words[first].begin, words[end - 1].end - words[first].begin);
}

std::vector<std::pair<std::size_t, std::size_t>> items_of(const Words& words, std::size_t first,
                                                          std::size_t end) {
  std::vector<std::pair<std::size_t, std::size_t>> items{{first, end}};
  for (std::size_t i = first; i < end; ++i) {
    if (!is(words, i, ",") || words[i].depth != words[first].depth) continue;
    items.back().second = i;
    items.emplace_back(i + 1, end);
  }
  return items;
}

}  // namespace dunlin::corrections
