#pragma once

#include "common/tables/change.h"
#include "gateway/consensus/etcd.h"

namespace dunlin::gateway {

// After etcd has lost writes, CONSENSUS RECOVER skips at least this many revisions. It continues
// right after a multiple of this number.
inline constexpr std::uint64_t kRevisionJump = 1'000'000'000;

// Identifies one state of all agreed tables. Every write replaces the head in etcd.
struct Head {
  std::uint64_t revision = 0;   // the number of the write; 0 if etcd has no head
  std::uint64_t token = 0;      // a random number that tells writes with one revision apart
  std::string cluster = {};     // the id of the etcd cluster that took the write
  bool halted = false;          // etcd has lost writes, so nobody may write
  std::uint64_t lost_from = 0;  // the first revision that etcd may ever have lost; 0 for none

  std::string text() const;  // encodes the head for etcd; returns "" for the revision 0
  static Result<Head> parse(std::string_view text);
  bool operator==(const Head&) const = default;
};

// One write, as the journal in etcd has it.
struct Decision {
  Head head;
  tables::Change change;

  std::string encode() const;
  static Result<Decision> decode(std::string_view value);
};

// Keeps the agreed tables in etcd: the head, the definitions, the rows, and a journal of the newest
// writes (docs/internals/tables.md, "Agreed tables"). Its functions return the errors of the class
// Etcd, and `malformed` for values that no gateway wrote. One thread at a time may use it.
class Ledger {
 public:
  static constexpr std::size_t kRowsMax = 100;  // etcd allows 128 operations per transaction

  Ledger(Etcd etcd, const std::string& fleet, std::stop_token stop);
  Duration timeout() const { return etcd_.timeout(); }

  // The writes that etcd has stored since the newest write that the caller knows.
  struct News {
    Head head;
    std::string cluster;              // the id of the cluster that answered
    std::uint64_t etcd_revision = 0;  // read_state() reads at this revision
    // The writes from the known head to `head`. Absent if the journal does not lead there.
    std::optional<std::vector<tables::Change>> changes = {};
    bool written = false;  // etcd has stored the write that append() sent
  };
  Result<News> news_since(const Head& known);
  // Stores a write in one transaction, provided that `known` is still the head.
  Result<News> append(const Head& known, const Decision& write);
  // Reads all definitions and then all rows, as of `news.etcd_revision`. Passes them to `take`, one
  // page at a time.
  Result<void> read_state(const News& news,
                          const std::function<Result<void>(std::vector<tables::Change>)>& take);

 private:
  std::string numbered(const char* folder, std::uint64_t revision) const;
  Etcd::Txn compare_with(const Head& known) const;
  Result<Etcd::Answer> send(const Etcd::Txn& txn);
  Result<News> news_in(const Etcd::Answer& answer, const Head& known, const Head* own);

  Etcd etcd_;
  const std::string prefix_;
  const std::stop_token stop_;
  // How many journal writes, and how many rows, we ask for in one request. A failure halves the
  // limit, so that the answer arrives in time even over a slow link.
  std::size_t journal_limit_, page_limit_;
};

}  // namespace dunlin::gateway
