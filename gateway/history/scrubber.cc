#include "gateway/history/scrubber.h"

#include <filesystem>

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/storage/repair/repair.h"

namespace dunlin::gateway::history {

namespace {

constexpr std::size_t kScrubStepBytes = 256 * 1024;  // 22 GB a day

Result<std::vector<Gap>> damaged_gaps(const History& history) {
  return history.select<Gap>(
      "SELECT record, id FROM history_gaps WHERE reason = ?1 ORDER BY id DESC LIMIT 10000",
      Gap::Reason::damaged);
}

// Indexes the sound chunks that the index lacks, and deletes the others, which repair_pages()
// makes.
Result<void> adopt_orphans(Job& job) {
  DUNLIN_ASSIGN(storage::Statement select,
                job.db.prepare("SELECT id, record FROM history_chunks"
                               " WHERE id NOT IN (SELECT id FROM history_index) LIMIT 256"));
  DUNLIN_FOR_EACH_ROW(select) {
    job.write([id = select.integer(0)](History& to) -> Result<void> {
      DUNLIN_TRY(to.db().run("DELETE FROM history_derived WHERE id BETWEEN ?1 AND ?1 + 1", 2 * id));
      return to.db().run("DELETE FROM history_chunks WHERE id = ?1", id);
    });
    Result<ChunkRecord> chunk = storage::decode_record<ChunkRecord>(select.blob(1));
    if (chunk.ok()) job.add(*std::move(chunk));
  }
  return {};
}

Result<void> scrub_chunk(Job& job, ChunkInfo chunk) {
  DUNLIN_ASSIGN(const std::optional<SeriesInfo> series, job.history.series(chunk.series));
  if (!series) return {Errc::corrupt, "a series of the history is missing"};
  DUNLIN_ASSIGN(const std::optional<ChunkRecord> record, job.read(*series, chunk));
  if (!record || ((!chunk.has_patch || job.history.derived(chunk, History::Derived::patch).ok()) &&
                  (!chunk.has_hours || job.history.derived(chunk, History::Derived::hours).ok())))
    return {};
  DUNLIN_TRY(repair_met_page(job.options.use_store));
  chunk.stamp = storage::kUnresolved;
  job.write([chunk](History& to) -> Result<void> {
    DUNLIN_TRY(to.update(chunk, {}, {}));
    return to.mark_dirty(chunk.series, chunk.times);
  });
  return {};
}

// Returns whether any of the pages was damaged.
Result<bool> repair_in_place(const Scrubber::UseStore& use_store, std::uint32_t first,
                             std::uint32_t last) {
  // The task must not return `corrupt`, or the store's thread would stop the gateway.
  Result<std::size_t> repaired = std::size_t{0};
  std::string path;
  const auto while_locked = [&](storage::Connection& writer) {
    repaired = storage::repair_pages(path, first, last);
    sqlite3_db_release_memory(writer.raw());
    return Result<void>();
  };
  DUNLIN_TRY(use_store([&](storage::LogStore& store) {
    path = store.options().path;
    return store.change_history(while_locked);
  }));
  if (!repaired.ok() && repaired.error().code == Errc::corrupt) storage::LogStore::suspect(path);
  if (!repaired.ok()) return repaired.error();
  if (*repaired == 0) return false;
  telemetry::error("pages_repaired", {{"first", first}, {"pages", *repaired}});
  return true;
}

}  // namespace

Result<bool> repair_met_page(const Scrubber::UseStore& use_store) {
  constexpr std::uint32_t kNeighbours = 64;
  const std::uint32_t met = storage::take_damaged_page();
  if (met == 0) return false;
  return repair_in_place(use_store, met - std::min(met - 1, kNeighbours), met + kNeighbours);
}

void Scrubber::give_up(const Error& error) {
  if (needs_salvage_) return;
  telemetry::error("database_damaged",
                   {{"error", error.message()}, {"next", "restart the program"}});
  needs_salvage_ = error.context;
  storage::LogStore::suspect(path_);
}

Result<void> Scrubber::check_pages() {
  using storage::PageFile;
  DUNLIN_TRY(repair_met_page(use_store_));
  if (page_ == 0) return {};
  DUNLIN_ASSIGN(PageFile file, PageFile::open(path_, PageFile::Mode::without_wal));
  const std::uint32_t last = std::min(
      file.pages(), page_ + static_cast<std::uint32_t>(kScrubStepBytes / file.page_bytes()));
  while (page_ <= last && file.read(page_).state == PageFile::Page::State::sound) ++page_;
  if (page_ <= last) DUNLIN_TRY(repair_in_place(use_store_, page_, last));
  page_ = last < file.pages() ? last + 1 : 0;
  return {};
}

Result<void> Scrubber::check_chunks(Job& job) {
  sqlite3_db_release_memory(job.db.raw());
  auto key = *chunk_;
  bool more = true;
  for (std::uint64_t bytes = 0; more && bytes < (hurries_ ? 256 : 1) * kScrubStepBytes;) {
    DUNLIN_ASSIGN(const auto found,
                  job.history.select<ChunkInfo>(
                      "SELECT record FROM history_index WHERE (series, time_max, id) > (?1, ?2, ?3)"
                      " ORDER BY series, time_max, id LIMIT 8",
                      key[0], key[1], key[2]));
    more = !found.empty();
    for (const ChunkInfo& chunk : found) {
      const std::array next{chunk.series, chunk.times.last, chunk.id};
      if (next <= std::exchange(key, next))
        return {Errc::corrupt, "the index of the history is out of order"};
      DUNLIN_TRY(scrub_chunk(job, chunk));
      bytes += 1024 + chunk.bytes;
    }
  }
  DUNLIN_TRY(job.commit());
  if (!more || job.has_written() || (*chunk_)[0] == 0) DUNLIN_TRY(review_gaps(job));
  chunk_ = key;
  if (more) return {};
  chunk_.reset();
  hurries_ = false;
  return adopt_orphans(job);
}

// Counts the gaps, and removes those of head segments that replication has fetched again.
Result<void> Scrubber::review_gaps(Job& job) {
  DUNLIN_ASSIGN(const std::vector<Gap> gaps, damaged_gaps(job.history));
  gaps_ = 0;
  awaits_segments_ = false;
  for (const Gap& gap : gaps) {
    IntervalSet present;
    if (gap.log && gap.series.stream.empty() && gap.readings == 0) {
      awaits_segments_ = true;
      DUNLIN_TRY(use_store_([&](storage::LogStore& store) {
        if (const LogState* const state = store.state(*gap.log)) {
          present = state->held();
          present.insert(state->released());
        }
        return Result<void>();
      }));
    }
    if (!present.empty() && present.contains(gap.entries)) {
      job.write([gap](History& to) { return to.remove(gap); });
    } else {
      gaps_ += 1;
      last_loss_ = std::max(last_loss_, gap.at);
    }
  }
  return {};
}

Result<void> Scrubber::step(Compactor& compactor, UtcMicros utc) {
  if (needs_salvage_) return {};
  Result<void> done = check_pages();
  // LogStore::open() repairs pages, too.
  std::error_code absent;
  const std::uintmax_t bytes = std::filesystem::file_size(path_ + ".damaged-pages", absent);
  if (std::exchange(evidence_bytes_, bytes) != bytes && !absent) {
    chunk_.emplace();
    hurries_ = true;
    // The scrub of segments may have met the same page. It reports other damage again.
    std::filesystem::remove(path_ + ".suspect", absent);
  }
  if (done.ok() && (chunk_ || awaits_segments_))
    done = compactor.with_job(
        utc, [this](Job& job) { return chunk_ ? check_chunks(job) : review_gaps(job); });
  if (done.ok() || done.error().code != Errc::corrupt) return done;
  if (const Result<bool> repaired = repair_met_page(use_store_); !repaired.ok() || !*repaired)
    give_up(done.error());
  return {};
}

Result<void> Scrubber::tick(Compactor& compactor, Instant now, UtcMicros utc) {
  if (stepped_ && now < *stepped_ + std::chrono::seconds(1)) return {};
  stepped_ = now;
  if (!began_ || now >= *began_ + std::chrono::seconds(45)) {
    began_ = now;
    page_ = std::max(page_, 1U);
    if (!chunk_) chunk_.emplace();
  }
  return step(compactor, utc);
}

Result<void> Scrubber::scrub_all(Compactor& compactor, UtcMicros utc) {
  if (const Result<bool> done = repair_in_place(use_store_, 1, UINT32_MAX); !done.ok()) {
    if (done.error().code != Errc::corrupt) return done.error();
    give_up(done.error());
  }
  for (chunk_.emplace(); chunk_ && !needs_salvage_;) DUNLIN_TRY(step(compactor, utc));
  return {};
}

std::vector<Problem> Scrubber::problems(UtcMicros utc) const {
  constexpr Duration kLossShown = std::chrono::hours(30 * 24);
  std::vector<Problem> all;
  if (std::error_code absent;
      needs_salvage_ || std::filesystem::exists(path_ + ".suspect", absent)) {
    all.push_back(make_problem("database_needs_repair",
                               "The database is damaged, so some queries fail: " +
                                   needs_salvage_.value_or("a page or a segment fails its check")));
  }
  const bool has_evidence = !storage::evidence_of_damage(path_).empty();
  if (has_evidence) {
    all.push_back(make_problem(
        "database_damaged", "The disk has damaged the database, and the gateway has repaired it.",
        {.advice =
             "Check or replace the disk. To end this warning, remove " + path_ + ".damaged-*."}));
  }
  if (gaps_ > 0 && (has_evidence || utc - kLossShown.count() < last_loss_)) {
    all.push_back(
        notice_unless(has_evidence, make_problem("database_damaged",
                                                 "Damage on the disk has destroyed readings in " +
                                                     count_of(gaps_, "place") + ".",
                                                 {.since = last_loss_})));
  }
  return all;
}

}  // namespace dunlin::gateway::history
