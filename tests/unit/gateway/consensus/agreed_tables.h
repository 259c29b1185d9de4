#pragma once

#include "gateway/consensus/local_copy.h"
#include "gateway/consensus/proposal.h"
#include "tests/unit/common/tables/replica.h"

namespace dunlin::gateway {

// A gateway's tables with the agreed table `locks`. The test takes the place of etcd.
class AgreedTables : public tables::fixture::Replica {
 public:
  explicit AgreedTables(std::uint8_t number) : Replica(number, tables::Role::gateway) {
    decide(
        "CREATE TABLE locks(name TEXT PRIMARY KEY, owner TEXT UNIQUE, n INTEGER CHECK(n >= 0))"
        " MERGE agreed");
  }

  LocalCopy& copy() { return LocalCopy::of(tables()); }
  Result<Proposal> proposal(const std::string& sql) {
    return propose(tables(), {sql}, revision_ + 1, false);
  }
  // Applies a change as if etcd had shown it.
  void adopt(const tables::Change& change) {
    std::size_t taken = 0;
    keep(copy().adopt({&change, 1}, taken));
  }
  // Makes a write with the next revision. The first one has the revision 2.
  tables::Change decide(const std::string& sql) {
    const tables::Change change = proposal(sql).value().change;
    revision_ += 1;
    adopt(change);
    return change;
  }

 private:
  std::uint64_t revision_ = 0;
};

}  // namespace dunlin::gateway
