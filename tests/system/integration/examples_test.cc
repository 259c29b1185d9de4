// Runs the programs of examples/ in a fleet.
#include <gtest/gtest.h>

#include "common/base/files.h"
#include "dunlin/tables.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin {
namespace {

TEST(Examples, TwoPeopleWorkOfflineAndMeet) {
  DUNLIN_FLEET(fleet);
  const test::Member& office = fleet.add_gateway();
  const test::Member& van = fleet.add_agent("van", {.more = "[tables]\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  auto schema = test::ChildProcess::start({.program = test::built_program("dunlin"),
                                           .args = {"sql"},
                                           .env = {"DUNLIN_DIR=" + office.data_dir()},
                                           .stdin_pipe = true});
  ASSERT_TRUE(
      schema->write_stdin(read_small_file(DUNLIN_SOURCE_DIR "/examples/schema.sql").value()));
  schema->close_stdin();
  ASSERT_EQ(schema->wait(std::chrono::seconds(30)), 0);
  const auto example = [](const test::Member& at, const std::string& name,
                          std::vector<std::string> args) {
    args.insert(args.begin(), at.data_dir());
    return at.run("example-" + name, args).text;
  };
  EXPECT_EQ(example(office, "inventory", {"fuse", "10"}), "fuse: 10\n");
  ASSERT_TRUE(
      test::after_replication([&] { return example(van, "inventory", {}) == "fuse: 10\n"; }));
  const std::string board = fleet.folder().file("board");
  const auto following =
      test::ChildProcess::start({.program = test::built_program("example-leaderboard"),
                                 .args = {office.data_dir()},
                                 .output_file = board});

  fleet.broker().kill();
  example(van, "inventory", {"fuse", "-3"});
  example(office, "inventory", {"fuse", "-2"});
  example(van, "notes", {"pump", "1", "leaks"});
  example(van, "notes", {"pump", "2", "bring a seal"});
  example(office, "notes", {"pump", "1", "is new"});
  EXPECT_EQ(van.dunlin({"sql", "INSERT INTO scores VALUES('ada', 9), ('bob', 7)"}).code, 0);
  EXPECT_EQ(office.dunlin({"sql", "INSERT INTO scores VALUES('ada', 5)"}).code, 0);
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  for (const test::Member* const member : {&office, &van}) {
    EXPECT_TRUE(
        test::after_replication([&] { return example(*member, "inventory", {}) == "fuse: 5\n"; }));
    EXPECT_TRUE(test::after_replication([&] {
      return example(*member, "notes", {"pump"}) ==
             "1. is new\n2. bring a seal\noverwritten in line 1: leaks\n";
    })) << example(*member, "notes", {"pump"});
  }
  EXPECT_TRUE(test::after_replication(
      [&] { return read_small_file(board)->ends_with("---\nada 9\nbob 7\n"); }));
}

TEST(Examples, ASensorProgramEmbedsTheLibrary) {
  DUNLIN_OPEN_FLEET(fleet, {});
  const test::Member& gateway = fleet.add_gateway();
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_EQ(gateway.dunlin({"kv", "put", "calibration/probe", "0.25"}).code, 0);
  const std::string data_dir = fleet.folder().file("probe");
  auto sensor = test::ChildProcess::start({.program = test::built_program("example-sensor"),
                                           .args = {data_dir, fleet.broker().url()},
                                           .stdin_pipe = true});
  ASSERT_TRUE(test::after_replication([&] {
    const auto offset = SharedTables::connect(data_dir)->get("calibration/probe");
    return offset.ok() && *offset;
  }));
  ASSERT_TRUE(sensor->write_stdin("21.5\n"));
  EXPECT_TRUE(test::after_replication(
      [&] { return gateway.sql_integer("SELECT temperature = 21.75 FROM stream_air") == 1; }));
  sensor->close_stdin();
  EXPECT_EQ(sensor->wait(std::chrono::seconds(30)), 0);
}

}  // namespace
}  // namespace dunlin
