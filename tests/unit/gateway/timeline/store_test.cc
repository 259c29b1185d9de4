#include "gateway/timeline/store.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "tests/support/temp_dir.h"

namespace dunlin::gateway {
namespace {

// Returns the subjects of all entries of a kind, newest first, read in pages.
std::vector<std::string> timeline_subjects(TimelineStore& store, const std::string& kind) {
  std::vector<std::string> subjects;
  TimelineStore::Filter filter{.limit = 999, .kinds = {kind}};
  while (true) {
    const Result<SqlResult> page = store.list(filter);
    if (!page.ok()) return {page.error().message()};
    for (const SqlValues& row : page->rows) subjects.push_back(std::get<std::string>(row[8]));
    if (!page->truncated) return subjects;
    const std::string& cursor = std::get<std::string>(page->rows.back()[1]);
    filter.before = {std::stoll(cursor), std::stoll(cursor.substr(cursor.find('-') + 1))};
  }
}

TEST(TimelineStore, AFloodDisplacesNoChangeNorOtherNodeAndPagesLoseNothing) {
  const test::TempDir folder;
  TimelineStore store(folder.file("timeline.db"));
  const TimelineEntry oldest{
      .time = 2, .kind = "alert", .action = "fired", .subject = "old", .identity = "old"};
  store.add({.time = 1, .kind = "rule", .action = "set", .subject = "frost", .is_change = true});
  store.add({.time = 1, .kind = "device", .action = "offline", .node = "b", .subject = "calm"});
  store.add(oldest);
  std::vector<std::string> expected;
  for (std::int64_t i = 1; i < TimelineStore::kOthersMax; ++i) {
    expected.push_back(std::to_string(i));
    store.add(
        {.time = 3 + i / 2000, .kind = "alert", .action = "fired", .subject = expected.back()});
  }
  std::ranges::reverse(expected);
  ASSERT_TRUE(store.save().ok());
  store.add(oldest);  // a restart derives it again
  ASSERT_TRUE(store.save().ok());
  EXPECT_TRUE(timeline_subjects(store, "alert") == expected);
  EXPECT_EQ(timeline_subjects(store, "device"), std::vector<std::string>{"calm"});
  EXPECT_EQ(timeline_subjects(store, "rule"), std::vector<std::string>{"frost"});
}

TEST(TimelineStore, AFloodOfChangesDisplacesOnlyItsOwnKindAndUser) {
  const test::TempDir folder;
  TimelineStore store(folder.file("timeline.db"));
  const auto add = [&](UtcMicros time, const char* kind, const char* user) {
    store.add({.time = time,
               .kind = kind,
               .action = "added",
               .subject = user,
               .requested_by = user,
               .identity = std::to_string(time),
               .is_change = true});
  };
  add(1, "rule", "eve");
  add(2, "label", "ada");
  for (UtcMicros time = 10; time < 10'100; ++time) add(time, "label", "eve");
  ASSERT_TRUE(store.save().ok());
  add(3, "label", "bob");   // arrives late from another gateway
  add(10, "label", "eve");  // a restart derives it again
  ASSERT_TRUE(store.save().ok());
  std::vector<std::string> expected(TimelineStore::kChangesPerKindAndUserMax, "eve");
  expected.insert(expected.end(), {"bob", "ada"});
  EXPECT_TRUE(timeline_subjects(store, "label") == expected);
  EXPECT_EQ(timeline_subjects(store, "rule"), std::vector<std::string>{"eve"});
}

TEST(TimelineStore, ReplacesADamagedFile) {
  const test::TempDir folder;
  TimelineStore store(folder.write("timeline.db", std::string(4096, 'x')));
  store.add({.kind = "rule", .action = "set", .subject = "frost"});
  ASSERT_TRUE(store.save().ok());
  EXPECT_EQ(timeline_subjects(store, "rule"), std::vector<std::string>{"frost"});
}

}  // namespace
}  // namespace dunlin::gateway
