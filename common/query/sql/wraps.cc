#include "common/query/sql/wraps.h"

#include <algorithm>

namespace dunlin::query {

namespace {

// The texts that wraps add to SQL.
class Insertions {
 public:
  Insertions(const SqlOutline& outline, std::vector<Wrap> wraps) : sql_(outline.sql) {
    std::ranges::stable_sort(wraps, {}, [](const Wrap& each) { return each.last - each.first; });
    for (const Wrap& each : wraps) {
      by_offset_[outline.words[each.first].begin].opens.insert(0, " " + each.open);
      by_offset_[outline.words[each.last - 1].end].closes += each.close;
    }
  }

  // Returns the SQL between two offsets, or "" if it stays the same.
  std::string changed(std::size_t begin, std::size_t end) const {
    std::string text;
    for (auto each = by_offset_.lower_bound(begin); each != by_offset_.upper_bound(end); ++each) {
      text += sql_.substr(begin, each->first - begin) + each->second.closes + each->second.opens;
      begin = each->first;
    }
    return text.empty() ? "" : text + sql_.substr(begin, end - begin);
  }

 private:
  struct Insertion {
    std::string closes, opens;
  };

  const std::string& sql_;
  std::map<std::size_t, Insertion> by_offset_;
};

}  // namespace

RewrittenSql with_wraps(const SqlOutline& outline, const std::vector<Wrap>& wraps) {
  const Insertions inserted(outline, wraps);
  const std::vector<storage::Word>& words = outline.words;
  RewrittenSql out;
  for (std::size_t at = 0; at < outline.statement; at = outline.after[at] + 1) {
    std::string text = inserted.changed(words[at + 1].end, words[outline.after[at] - 1].begin);
    if (!text.empty()) out.views[words[at + 1].text] = std::move(text);
  }
  if (outline.statement < words.size())
    out.statement = inserted.changed(words[outline.statement].begin, outline.sql.size());
  return out;
}

std::string text_with_wraps(const SqlOutline& outline, std::vector<Wrap> wraps, std::size_t first,
                            std::size_t last) {
  std::erase_if(wraps, [&](const Wrap& each) { return each.first < first || each.last > last; });
  const std::size_t begin = outline.words[first].begin, end = outline.words[last - 1].end;
  if (wraps.empty()) return outline.sql.substr(begin, end - begin);
  return Insertions(outline, std::move(wraps)).changed(begin, end);
}

}  // namespace dunlin::query
