#include "common/series/rollups/summary_head.h"

#include "common/series/rollups/rollup_codec.h"

namespace dunlin::series {

namespace {

UtcMicros period_micros(std::int64_t seconds) {
  return std::clamp<std::int64_t>(seconds, 1, kSummaryMicrosMax / 1'000'000) * 1'000'000;
}

}  // namespace

std::optional<SummaryHead> summary_head(const SegmentRows::Part& part, std::size_t row) {
  const Catalog::SummaryPlaces& places = *part.columns->shape->summary;
  const auto integer = [&](std::size_t place) -> std::optional<std::int64_t> {
    if (place >= part.columns->fields.size()) return std::nullopt;
    const FieldColumn& column = part.columns->fields[place];
    if (!column.decoded() || column.tag(row) != CellTag::integer) return std::nullopt;
    return column.integer(row);
  };
  const std::optional<UtcMicros> time = part.time(row);
  const std::int64_t first = integer(places.first).value_or(0),
                     last = integer(places.last).value_or(0);
  if (!time || is_open_end(*time) || first < 1 || last < first || static_cast<Seq>(last) > kSeqMax)
    return std::nullopt;
  return SummaryHead{
      *time,
      *time + period_micros(integer(places.seconds).value_or(0)) - 1,
      Epoch{static_cast<std::uint64_t>(integer(places.epoch).value_or(0))},
      {static_cast<Seq>(first), static_cast<Seq>(last)},
      static_cast<std::uint64_t>(std::max<std::int64_t>(integer(places.bytes).value_or(0), 1)),
      !integer(places.readings)};
}

SummaryHead summary_head(const Catalog& catalog, const Chunk& chunk,
                         const RolledHours::value_type& hour) {
  constexpr double kExactMax = 9e15;
  const Catalog::SummaryPlaces& places = *chunk.shape->summary;
  const auto of = [&hour](std::size_t place) { return hour.second.totals(place); };
  const double first = of(places.first).min, last = of(places.last).max,
               seconds = of(places.seconds).max;
  if (!(first >= 1 && first <= last && last < kExactMax && seconds >= 1 && seconds < kExactMax) ||
      is_open_end(hour.first))
    return {};
  const UtcMicros length = std::max(kHourMicros, period_micros(static_cast<std::int64_t>(seconds)));
  SummaryHead head{hour.first,
                   hour.first + length - 1,
                   chunk.log->log.epoch,
                   {static_cast<Seq>(first), static_cast<Seq>(last)},
                   0,
                   of(places.readings).count < of(places.seconds).count};
  // Hourly totals keep the epoch as a double, which lacks its lowest bits.
  const double rounded = of(places.epoch).min;
  const auto fits = [rounded](Epoch epoch) {
    return static_cast<double>(static_cast<std::int64_t>(epoch.value)) == rounded;
  };
  for (auto log = catalog.logs().begin(); !fits(head.epoch) && log != catalog.logs().end(); ++log) {
    if (log->log.node == chunk.log->log.node && fits(log->log.epoch)) head.epoch = log->log.epoch;
  }
  return head;
}

}  // namespace dunlin::series
