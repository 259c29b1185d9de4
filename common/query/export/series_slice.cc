#include "common/query/export/series_slice.h"

#include <algorithm>
#include <mutex>
#include <random>

#include "common/series/cursor.h"
#include "common/storage/row_values.h"

namespace dunlin::query {

namespace {

constexpr std::size_t kListBytesMax = 4 << 20, kAllListsBytesMax = 8 << 20, kListsMax = 32;
// A scan compares each series of a slice with all values of a condition.
constexpr std::size_t kSliceSizeMax = 512;

// The sorted tags, as JSON, of the series from `from` on.
struct SeriesList {
  std::uint64_t id = 0;
  std::string from = {};
  std::string text = {};
  std::vector<std::string_view> series = {};  // they point into `text`
  bool is_cut = false;                        // further series follow the last one

  std::size_t bytes() const { return text.size() + series.size() * sizeof(std::string_view); }
  // The last series of a cut list serves only as the end of a slice.
  bool covers(std::string_view tags) const {
    return tags >= from && (!is_cut || tags < series.back());
  }
};

class KeptLists {
 public:
  static KeptLists& all() {
    static KeptLists lists;
    return lists;
  }

  std::shared_ptr<const SeriesList> find(std::uint64_t id) {
    const std::lock_guard lock(mutex_);
    const auto found = std::ranges::find(lists_, id, &SeriesList::id);
    return found == lists_.end() ? nullptr : *found;
  }

  // Removes a list, and adds another unless that is null.
  void replace(std::uint64_t id, std::shared_ptr<const SeriesList> fresh) {
    const std::lock_guard lock(mutex_);
    std::erase_if(lists_, [id](const auto& each) { return each->id == id; });
    if (fresh == nullptr) return;
    lists_.insert(lists_.begin(), std::move(fresh));
    std::size_t kept = 0;
    for (std::size_t bytes = 0; kept < std::min(lists_.size(), kListsMax); ++kept) {
      bytes += lists_[kept]->bytes();
      if (bytes > kAllListsBytesMax) break;
    }
    lists_.resize(kept);
  }

 private:
  std::mutex mutex_;
  std::vector<std::shared_ptr<const SeriesList>> lists_;  // the newest first
};

// Gathers the smallest tags that fit into a list.
class ListMaker {
 public:
  void add(std::string_view tags) {
    if (last_ && tags > *last_) return;
    found_.emplace_back(tags);
    bytes_ += tags.size() + sizeof(std::string_view);
    if (bytes_ > 2 * kListBytesMax) trim();
  }

  std::shared_ptr<const SeriesList> finish(const std::string& from) {
    trim();
    auto list = std::make_shared<SeriesList>();
    // A client must not guess the list of another.
    std::random_device random;
    list->id = std::uniform_int_distribution<std::uint64_t>(1)(random);
    list->from = from;
    list->is_cut = last_.has_value();
    list->text.reserve(bytes_ - found_.size() * sizeof(std::string_view));
    for (const std::string& tags : found_) list->text += tags;
    list->series.reserve(found_.size());
    for (std::size_t at = 0; const std::string& tags : found_) {
      list->series.push_back(std::string_view(list->text).substr(at, tags.size()));
      at += tags.size();
    }
    return list;
  }

 private:
  void trim() {
    std::sort(found_.begin(), found_.end());
    found_.erase(std::unique(found_.begin(), found_.end()), found_.end());
    std::size_t kept = 0;
    for (bytes_ = 0; kept < found_.size() && (bytes_ < kListBytesMax || kept < 2); ++kept)
      bytes_ += found_[kept].size() + sizeof(std::string_view);
    if (kept < found_.size()) last_ = found_[kept - 1];
    found_.resize(kept);
  }

  std::vector<std::string> found_;
  std::size_t bytes_ = 0;
  std::optional<std::string> last_;  // it is set once greater tags were dropped
};

// A cursor asks for the label of each series of the index, the head and the gaps.
Result<std::shared_ptr<const SeriesList>> read_list(series::Snapshot& snapshot,
                                                    series::Selector device,
                                                    const series::ChosenFields& fields,
                                                    const std::string& from) {
  ListMaker maker;
  device.label = [&](const series::SeriesName& name) {
    if (name.tags >= from) maker.add(name.tags);
    return Result(std::optional<std::string>());
  };
  DUNLIN_TRY(series::SeriesCursor(snapshot, std::move(device), fields, {}).next_group());
  return maker.finish(from);
}

// Returns a condition for each tag that all these series have. The index chooses among them.
Result<std::vector<series::TagCondition>> common_conditions(
    std::span<const std::string_view> some) {
  std::vector<series::TagCondition> all;
  for (bool is_first = true; const std::string_view text : some) {
    DUNLIN_ASSIGN(const Tags tags, tags_from_json(text));
    if (std::exchange(is_first, false)) {
      for (const auto& [key, value] : tags) all.push_back({key, {}});
    }
    for (series::TagCondition& each : all) {
      const std::string_view value = tag_value(tags, each.key);
      if (std::ranges::find(each.values, value) == each.values.end())
        each.values.emplace_back(value);
    }
  }
  std::erase_if(all, [](const auto& each) { return std::ranges::count(each.values, "") > 0; });
  return all;
}

}  // namespace

Result<SeriesSlice> next_slice(series::Snapshot& snapshot, series::Selector device,
                               const series::ChosenFields& fields, SeriesStage& stage) {
  std::shared_ptr<const SeriesList> list = KeptLists::all().find(stage.list);
  if (list == nullptr || !list->covers(stage.tags)) {
    DUNLIN_ASSIGN(list, read_list(snapshot, std::move(device), fields, stage.tags));
    KeptLists::all().replace(std::exchange(stage.list, list->id), list);
  }
  const std::span<const std::string_view> rest(
      std::ranges::lower_bound(list->series, std::string_view(stage.tags)), list->series.end());
  const std::size_t size =
      std::min({stage.step, kSliceSizeMax, rest.size() - (list->is_cut ? 1 : 0)});
  SeriesSlice slice;
  DUNLIN_ASSIGN(slice.where, common_conditions(rest.first(size)));
  if (size < rest.size()) slice.end = rest[size];
  return slice;
}

Result<std::vector<series::TagCondition>> conditions_for(std::string_view tags) {
  return common_conditions(std::span(&tags, 1));
}

void forget_list(const SeriesStage& stage) {
  KeptLists::all().replace(stage.list, nullptr);
}

}  // namespace dunlin::query
