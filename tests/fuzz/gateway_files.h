#pragma once

#include "common/query/query.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::fuzz {

// The files of a new gateway, with two readings of the stream `air` from one device.
struct GatewayFiles : storage::fleet::FleetTest {
  static constexpr std::uint64_t kAir = 1000;  // the id of its definition
  using FleetTest::folder_;
  using FleetTest::kStart;
  using FleetTest::store_;

  GatewayFiles() {
    open_as_gateway();
    device.define(kAir, 1, {"air", {{"a", FieldType::int64}}});
    device.append({storage::fleet::integers(kAir, {{kStart, {1}}, {kStart + 1, {INT64_MIN}}})});
    device.flush();
  }
  void TestBody() override {}

  // Reads some tables before and after compaction. Each query may fail.
  void read(std::initializer_list<std::string> tables) {
    query::Reader reader = query::Reader::open(path_).value();
    for (const bool compacted : {false, true}) {
      if (compacted) (void)test::compact_all(*store_);
      for (const std::string& table : tables)
        (void)reader.query("SELECT * FROM " + table, {}, {.time_max = std::chrono::seconds(1)});
    }
    DUNLIN_CHECK(reader.query("SELECT count(*) FROM logs").ok());
  }

  storage::fleet::Origin device{*store_, 10};
};

}  // namespace dunlin::fuzz
