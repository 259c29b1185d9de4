#include "gateway/corrections/preview.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "common/base/time/wall_clock.h"
#include "common/series/scan/segment_scan.h"
#include "gateway/corrections/completion.h"
#include "gateway/corrections/dry_run.h"
#include "gateway/corrections/heads.h"
#include "gateway/corrections/rollup_check.h"
#include "gateway/corrections/rollup_chunks.h"

namespace dunlin::corrections {

namespace {

Result<void> count_readings(const DryRun& run, const ScanFilter& filter, Preview& preview) {
  SegmentScan scan(run.context);
  DUNLIN_TRY(scan.start(filter));
  while (preview.counted_all) {
    DUNLIN_ASSIGN(const bool more, scan.next());
    if (!more) break;
    preview.counted_all = !run.context.expired();
    const Catalog::Shape& shape = *scan.part().columns->shape;
    if (!std::ranges::binary_search(run.correction.streams, shape.stream->name)) continue;
    DUNLIN_ASSIGN(const std::size_t selected,
                  run.corrector.count(run.step_for(shape), scan.log(), scan.part()));
    preview.readings += selected;
  }
  return {};
}

// Counts the readings and hours that the correction selects, and shows its streams to `rollups`.
Result<void> count_selected(const DryRun& run, RollupCheck& rollups, Preview& preview) {
  const Correction& correction = run.correction;
  // Streams share segments, so one scan of all is faster than a scan for each of very many.
  constexpr std::size_t kFewStreams = 64;
  const bool few = correction.streams.size() <= kFewStreams;
  const ScanFilter all{
      .wanted = {.stream = {}, .columns = {}, .entries = true, .tags = true},
      .logs = [&correction](const Catalog::Log& log) { return selects_log(correction, log); },
      .tags = {},
      .timed = correction.has_time_range(),
      .time_min = correction.time_min,
      .time_max = correction.time_max};
  std::vector<ScanFilter> filters;
  for (const std::string& stream : correction.streams) {
    const auto found = run.context.catalog->streams().find(stream);
    if (found == run.context.catalog->streams().end()) continue;
    ScanFilter filter = all;
    filter.wanted.stream = stream;
    filter.tags = correction.tags;
    for (const Catalog::Column& column : found->second.columns) {
      filter.wanted.columns.push_back(
          column.name == correction.old_name ||
          std::ranges::count(correction.columns, column.name, &Correction::Column::declared) > 0);
    }
    DUNLIN_TRY(rollups.add_stream(run, filter, preview));
    filters.push_back(std::move(filter));
  }
  if (Preview of_target; correction.action == Correction::Action::rename_stream &&
                         !std::ranges::binary_search(correction.streams, correction.new_name))
    DUNLIN_TRY(rollups.add_stream(run, {.wanted = {.stream = correction.new_name}}, of_target));
  DUNLIN_TRY(rollups.check_raw_points(run));
  if (!few) filters = {all};
  for (const ScanFilter& filter : filters) {
    preview.counted_all = preview.counted_all && !run.context.expired();
    if (preview.counted_all) DUNLIN_TRY(count_readings(run, filter, preview));
  }
  return {};
}

}  // namespace

Result<Preview> preview_correction(Reader& reader, CorrectionRequest request) {
  const Instant check_until = steady_now() + kCheckTimeMax;
  Preview preview;
  DUNLIN_ASSIGN(preview.correction, complete_request(reader, std::move(request)));
  RollupCheck rollups(preview.correction);
  const auto try_it = [&](Snapshot& context) -> Result<void> {
    // The catalog's cache must not see a correction that ends before the catalog does.
    CorrectionSql sql;
    DUNLIN_TRY(sql.compile(preview.correction));
    Corrector corrector(*context.db, *context.catalog, &sql);
    const DryRun run{preview.correction, reader, context, corrector, check_until};
    DUNLIN_TRY(find_heads(run, preview));
    return count_selected(run, rollups, preview);
  };
  DUNLIN_TRY(reader.scan(kCountTimeMax, try_it));
  DUNLIN_TRY(rollups.verdict(reader));
  return preview;
}

}  // namespace dunlin::corrections
