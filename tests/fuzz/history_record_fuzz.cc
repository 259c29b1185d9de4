// Copies the input into a gateway's history as a peer's record, or as the body of one, and reads
// it. The target repairs the checksum, which hides records from the target `history_message`.
#include "common/core/codec/checksum.h"
#include "gateway/history/copy.h"
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/gateway_files.h"

namespace dunlin::fuzz {

namespace {

using namespace gateway::history;

constexpr Interval kEntries{2, 1 << 20};

void copy_page(RecordPage page) {
  GatewayFiles files;
  const LogId log = files.device.log();
  page.covered = to_set(kEntries);
  page.next = {CopyCursor::kEnd};
  page.ranges.push_back({{.entries = kEntries}, {{kEntries.first, Hlc{}}}});
  for (RecordPage::Range& each : page.ranges) each.range.log = log;
  for (Gap& each : page.gaps) each.log = log;
  for (RecordPage::Chunk& each : page.chunks) {
    std::tie(each.record.log, each.record.stream, each.record.tags) = std::tuple(log, "air", "{}");
    files.device.define(
        each.record.definition, 2,
        {"air",
         {{"a", FieldType::int64}, {"b", FieldType::decimal, "", 1}, {"c", FieldType::text}}});
  }
  (void)test::open_compactor(*files.store_)
      .value()
      .with_job(utc_now(), [&](Job& job) -> Result<void> {
        set_missing(job, log, page.covered, {});
        DUNLIN_TRY(job.commit());
        return Transfer(NodeId{{2}}, {log, page.covered}, {}).take(job, page);
      });
  files.read({"air", "air('1h')", "latest('air')"});
}

}  // namespace

void take(ByteView input) {
  if (input.size() < kChecksumBytes) return;
  Bytes bytes(input.begin(), input.end() - kChecksumBytes);
  append_checksum(bytes);
  if (const auto chunk = storage::decode_record<ChunkRecord>(bytes); chunk.ok())
    copy_page({.chunks = {{*chunk}}});
  if (const auto range = storage::decode_record<storage::EntryRange>(bytes); range.ok())
    copy_page({.ranges = {{*range}}});
  if (const auto clocks = storage::decode_record<storage::EntryClocks>(bytes); clocks.ok())
    copy_page({.ranges = {{{.entries = kEntries}, *clocks}}});
  if (const auto gap = storage::decode_record<Gap>(bytes); gap.ok()) copy_page({.gaps = {*gap}});
  (void)ChunkRows::decode(input);
  const ChunkRecord rollups{{.definition = 1, .times = {0, kLatestUtc}, .entries = kEntries},
                            "",
                            "",
                            true,
                            Bytes(input.begin(), input.end())};
  if (const auto described = trim_rollups(rollups, -1); described.ok())
    copy_page({.chunks = {{described->first}}});
}

}  // namespace dunlin::fuzz
