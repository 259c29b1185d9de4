#include "cli/import/field_joiner.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "cli/import/point_line.h"
#include "common/core/log/limits.h"

namespace dunlin::cli {

namespace {

// A reading may have 16 KiB of text, with its tags. So a larger point leaves in parts.
constexpr std::size_t kJoinedBytesMax = 12 << 10;
// Each run holds a file open. This many runs have about 200 million values.
constexpr std::size_t kRunsMax = 400;

// The head of a value in a run. The series and the text follow it.
struct RunHead {
  std::int64_t time;
  std::uint64_t line;
  std::uint32_t series_size;  // 0: the series of the value before
  std::uint32_t text_size;
};

struct RunReader {
  // Returns false at the end of the run.
  Result<bool> next() {
    if (std::fread(&head, sizeof head, 1, file) != 1)
      return std::ferror(file) != 0 ? Result<bool>(temporary_file_error()) : false;
    if (head.series_size > 0) series.resize(head.series_size);
    text.resize(head.text_size);
    if (std::fread(series.data(), 1, head.series_size, file) != head.series_size ||
        std::fread(text.data(), 1, text.size(), file) != text.size())
      return temporary_file_error();
    return true;
  }

  std::FILE* file;
  RunHead head = {};
  std::string series = {}, text = {};
};

}  // namespace

Result<void> FieldJoiner::add(const Fields& value) {
  std::size_t bytes = sizeof(Value) + value.text.size();
  if (newest_ == nullptr || newest_->first != value.series) {
    if (order_ == Order::by_series && !runs_.empty()) DUNLIN_TRY(finish());
    auto found = series_.find(value.series);
    if (found == series_.end()) {
      found = series_.emplace(value.series, Series()).first;
      bytes += 200 + value.series.size();
    }
    newest_ = &*found;
  }
  Series& series = newest_->second;
  series.values.push_back({value.time, value.line, static_cast<std::uint32_t>(series.text.size()),
                           static_cast<std::uint32_t>(value.text.size())});
  series.text += value.text;
  series.bytes += bytes;
  bytes_ += bytes;
  ++added_;
  return bytes_ > bytes_max_ ? make_room() : Result<void>();
}

Result<void> FieldJoiner::make_room() {
  if (order_ == Order::by_series) {
    // Keep the newest series, because more of its fields may follow.
    DUNLIN_TRY(drain(std::bind_front(&FieldJoiner::join, this), &newest_->second));
    DUNLIN_TRY(close_point());
    if (bytes_ <= bytes_max_ / 2) return {};
  }
  return runs_.size() + 1 < kRunsMax ? write_run() : finish();
}

Result<void> FieldJoiner::finish() {
  if (!runs_.empty()) {
    DUNLIN_TRY(write_run());
    DUNLIN_TRY(merge_runs());
  }
  DUNLIN_TRY(drain(std::bind_front(&FieldJoiner::join, this)));
  return close_point();
}

double FieldJoiner::fraction() const {
  return added_ == 0 ? 1 : static_cast<double>(joined_) / static_cast<double>(added_);
}

Result<void> FieldJoiner::drain(const Take& take, const Series* except) {
  for (auto& [name, series] : series_) {
    if (&series == except) continue;
    const auto is_earlier = [](const Value& a, const Value& b) { return a.time < b.time; };
    std::stable_sort(series.values.begin(), series.values.end(), is_earlier);
    for (const Value& value : series.values) {
      const std::string_view text(series.text.data() + value.begin, value.size);
      DUNLIN_TRY(take({name, value.time, text, value.line}));
    }
    series.values = std::vector<Value>();
  }
  if (except == nullptr && runs_.empty()) newest_ = nullptr;
  // After a run, an empty entry remembers the newest series.
  if (except == nullptr && newest_ != nullptr) newest_->second = Series();
  std::erase_if(series_, [&](const auto& each) { return &each != newest_; });
  bytes_ = newest_ == nullptr ? 0 : newest_->second.bytes;
  return {};
}

Result<void> FieldJoiner::write_run() {
  DUNLIN_ASSIGN(TemporaryFile made, make_temporary_file());
  std::FILE* const file = runs_.emplace_back(std::move(made)).get();
  std::string_view previous;
  DUNLIN_TRY(drain([&](const Fields& value) -> Result<void> {
    const bool same = std::exchange(previous, value.series).data() == value.series.data();
    const RunHead head{value.time, value.line,
                       same ? 0U : static_cast<std::uint32_t>(value.series.size()),
                       static_cast<std::uint32_t>(value.text.size())};
    std::fwrite(&head, sizeof head, 1, file);
    std::fwrite(value.series.data(), 1, head.series_size, file);
    std::fwrite(value.text.data(), 1, head.text_size, file);
    return {};
  }));
  if (std::fflush(file) != 0 || std::ferror(file) != 0) return temporary_file_error();
  std::rewind(file);
  return {};
}

Result<void> FieldJoiner::merge_runs() {
  std::vector<RunReader> readers;
  for (const TemporaryFile& run : runs_) readers.push_back({run.get()});
  // Of equal points, the one of the older run comes first, which has the lower address.
  const auto is_later = [](const RunReader* a, const RunReader* b) {
    const int order = a->series.compare(b->series);
    return order != 0 ? order > 0 : std::tie(a->head.time, a) > std::tie(b->head.time, b);
  };
  std::vector<RunReader*> heap;
  const auto advance = [&](RunReader* reader) -> Result<void> {
    DUNLIN_ASSIGN(const bool more, reader->next());
    if (!more) return {};
    heap.push_back(reader);
    std::push_heap(heap.begin(), heap.end(), is_later);
    return {};
  };
  for (RunReader& reader : readers) DUNLIN_TRY(advance(&reader));
  while (!heap.empty()) {
    std::pop_heap(heap.begin(), heap.end(), is_later);
    RunReader* const first = heap.back();
    heap.pop_back();
    DUNLIN_TRY(join({first->series, first->head.time, first->text, first->head.line}));
    DUNLIN_TRY(advance(first));
  }
  runs_.clear();
  return {};
}

Result<void> FieldJoiner::join(const Fields& value) {
  ++joined_;
  if (value.time != point_.time || value.series != point_.series || point_.count == kFieldsMax ||
      point_.bytes + value.text.size() > kJoinedBytesMax)
    DUNLIN_TRY(close_point());
  if (point_.count == 0) {
    point_.series = value.series;
    point_.time = value.time;
    point_.line = value.line;
  }
  const std::string_view key = value.text.substr(0, find_unescaped(value.text, '=') + 1);
  std::size_t place = 0;
  while (place < point_.count && !point_.fields[place].starts_with(key)) ++place;
  if (place == point_.fields.size()) point_.fields.emplace_back();
  if (place == point_.count) {
    ++point_.count;
  } else {
    point_.bytes -= point_.fields[place].size();
  }
  point_.fields[place] = value.text;
  point_.bytes += value.text.size();
  return {};
}

Result<void> FieldJoiner::close_point() {
  if (point_.count == 0) return {};
  point_.text = point_.fields[0];
  for (std::size_t i = 1; i < point_.count; ++i) point_.text.append(",").append(point_.fields[i]);
  point_.bytes = 0;
  return emit_({point_.series, point_.time, point_.text, point_.line},
               std::exchange(point_.count, 0));
}

}  // namespace dunlin::cli
