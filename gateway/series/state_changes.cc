#include "gateway/series/state_changes.h"

#include <algorithm>
#include <map>

#include "common/base/time/wall_clock.h"
#include "common/series/cursor.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kChangesMax = 1000;

// The time for which one field of one series keeps a value.
struct Stay {
  std::uint32_t series = 0;
  std::size_t field = 0;
  UtcMicros since = 0;
  SqlValue value = {};  // NULL while the changes are unknown
  std::optional<UtcMicros> until = {};
};

class ChangeFinder {
 public:
  explicit ChangeFinder(TimeSpan range) : range_(range) {}

  // Takes the batches of each series in the order of time.
  Result<void> take(const series::Batch& batch) {
    const auto add_readings = [&](std::size_t begin, std::size_t end) {
      for (std::size_t i = 0; i < batch.fields.size(); ++i) {
        for (std::size_t row = begin; row < end; ++row) {
          if (batch.fields[i].has(row))
            see({batch.series, i, batch.times[row], batch.fields[i][row].value()});
        }
      }
    };
    batch.in_order(add_readings, [&](const series::Rollup& each) {
      if (each.single || each.steady)
        return see({batch.series, each.field, each.times.first, each.first.value()});
      see({batch.series, each.field, each.times.first});
      see({batch.series, each.field, each.times.last, each.last.value()});
    });
    return {};
  }

  std::vector<Stay> finish() {
    for (auto& [key, stay] : present_) stays_.push_back(std::move(stay));
    keep_newest();
    return std::move(stays_);
  }

 private:
  static bool is_same(const SqlValue& a, const SqlValue& b) {
    const series::Datum x = series::Datum::of(a), y = series::Datum::of(b);
    return a == b ||
           (a.index() != b.index() && x.is_number() && y.is_number() && x.number() == y.number());
  }

  void see(Stay next) {
    if (next.since > range_.last) return;
    const auto [at, is_first] = present_.try_emplace({next.series, next.field}, next);
    Stay& last = at->second;
    if (is_first || next.since < last.since || is_same(last.value, next.value)) return;
    last.until = next.since;
    if (next.since > range_.first) stays_.push_back(std::move(last));
    last = std::move(next);
    if (stays_.size() >= 2 * kChangesMax) keep_newest();
  }

  void keep_newest() {
    std::ranges::sort(stays_, std::greater(), [](const Stay& each) {
      return std::tuple(each.since, each.until.value_or(kAllTimes.last), each.series, each.field);
    });
    stays_.resize(std::min(stays_.size(), kChangesMax));
  }

  const TimeSpan range_;
  std::map<std::pair<std::uint32_t, std::size_t>, Stay> present_;  // by series and field
  std::vector<Stay> stays_;
};

}  // namespace

Result<void> send_changes(query::Reader& reader, const query::SeriesRequest& question,
                          query::RowSink& out) {
  const TimeSpan range = question.range();
  std::vector<SqlValues> rows;
  const auto find = [&](series::Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(const series::ChosenFields fields,
                  choose_fields(*context.catalog, question.stream, question.fields));
    ChangeFinder finder(range);
    series::SeriesCursor cursor(context, question, fields,
                                {.order = series::SeriesCursor::Order::by_series,
                                 .early = std::bind_front(&ChangeFinder::take, &finder),
                                 .accepts = [](const series::Rollup& each) { return each.single; },
                                 .expired = true,
                                 .resolution = 1,
                                 .states = true,
                                 .before = {1},
                                 .silent_series = true});
    DUNLIN_TRY(cursor.read_all());
    for (const Stay& each : finder.finish()) {
      const series::Series& of = cursor.series(each.series);
      const UtcMicros from = std::max(each.since, range.first),
                      to = each.until.value_or(std::min(range.last, utc_now()));
      rows.push_back({each.since < range.first ? SqlValue() : each.since, of.log->node,
                      of.log->name, fields.column(each.field).name, each.value,
                      each.until ? *each.until : SqlValue(),
                      static_cast<double>(std::max<UtcMicros>(to - from, 0)) / 1e6, of.tags});
    }
    return {};
  };
  DUNLIN_TRY(reader.scan(query::QueryLimits().time_max, find));
  out.describe({{"time"}, {"text"}, {"text"}, {"text"}, {}, {"time"}, {"double", "s"}, {"text"}});
  out.begin({"time", "node", "device", "field", "value", "until", "seconds", "tags"});
  for (const SqlValues& row : rows) {
    std::vector<query::ValueView> cells;
    for (const SqlValue& cell : row) cells.push_back(query::view_of(cell));
    DUNLIN_TRY(out.add(cells));
  }
  return {};
}

}  // namespace dunlin::gateway
