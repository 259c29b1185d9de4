#pragma once

#include "gateway/history/compactor.h"

namespace dunlin::gateway::history {

// Reads all pages and chunks of a gateway's file in turn, and repairs what it can
// (docs/internals/history.md, "Damage"). It runs on the thread of the compactor.
class Scrubber {
 public:
  using UseStore = decltype(Options::use_store);
  Scrubber(std::string path, UseStore use_store)
      : path_(std::move(path)), use_store_(std::move(use_store)) {}

  // Takes at most one small step a second. Damage is no error, but shows in problems().
  Result<void> tick(Compactor& compactor, Instant now, UtcMicros utc);
  // Makes one whole pass.
  Result<void> scrub_all(Compactor& compactor, UtcMicros utc);

  // Returns whether there is damage that only the next LogStore::open() can repair.
  bool needs_salvage() const { return needs_salvage_.has_value(); }
  std::vector<Problem> problems(UtcMicros utc) const;

 private:
  Result<void> step(Compactor& compactor, UtcMicros utc);
  Result<void> check_pages();
  Result<void> check_chunks(Job& job);
  Result<void> review_gaps(Job& job);
  void give_up(const Error& error);

  const std::string path_;
  const UseStore use_store_;
  std::optional<Instant> stepped_, began_;
  std::uint32_t page_ = 0;  // the next one; 0 after the last
  // The key of the last row of the index that was read; nothing after the last.
  std::optional<std::array<std::int64_t, 3>> chunk_;
  std::uintmax_t evidence_bytes_ = 0;
  bool hurries_ = false;  // to find the chunks of a repaired page
  std::optional<std::string> needs_salvage_;
  bool awaits_segments_ = false;
  std::uint64_t gaps_ = 0;
  UtcMicros last_loss_ = 0;
};

// Repairs the damaged page that a reader has last met, and returns whether there was one. Returns
// `corrupt` if that needs a salvage.
Result<bool> repair_met_page(const Scrubber::UseStore& use_store);

}  // namespace dunlin::gateway::history
