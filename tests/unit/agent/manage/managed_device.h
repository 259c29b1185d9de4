#pragma once

#include <gtest/gtest.h>

#include "agent/manage/device.h"
#include "common/query/output/format_table.h"
#include "common/query/query.h"
#include "tests/support/temp_dir.h"

namespace dunlin::agent {

// A device with a real database and no broker, so no gateway ever acknowledges its reports.
class ManagedDevice : public testing::Test {
 protected:
  ManagedDevice() { boot(); }
  ~ManagedDevice() override { device_->close(); }

  // Replaces the device with a new one, whose database is still closed. Destroy the handlers first.
  void boot() {
    if (device_) device_->close();
    device_.emplace(load_agent_config(file_, {}).value(), inputs_);
  }
  void open() { ASSERT_TRUE(device_->open().ok()); }

  // Returns the states in all reports of a kind, separated by spaces.
  std::string reported(const std::string& kind) {
    auto reader = query::Reader::open(device_->database().path()).value();
    const auto rows = reader.query(
        "SELECT state FROM \"stream_@reports\" WHERE kind = ? ORDER BY time", SqlValues{kind});
    std::string states;
    for (const SqlValues& row : rows.ok() ? rows->rows : std::vector<SqlValues>())
      states += (states.empty() ? "" : " ") + query::plain_text(row[0]);
    return states;
  }

  test::TempDir folder_;
  const std::string file_ =
      folder_.write("agent.toml", "node.data_dir = '" + folder_.file("data") +
                                      "'\nbroker.url = 'mqtt://127.0.0.1:1'\n");
  inputs::RunningInputs inputs_;
  std::optional<Device> device_;
};

}  // namespace dunlin::agent
