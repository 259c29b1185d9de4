#include "common/storage/logs/mapped_records.h"

#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>

#include "common/base/random.h"
#include "tests/support/temp_dir.h"

namespace dunlin::storage {
namespace {

class MappedRecordsTest : public testing::Test {
 protected:
  MappedRecords open() { return MappedRecords::open(path_, 64 * 1024).value(); }
  std::vector<std::string> texts() {
    const MappedRecords file = open();
    std::vector<std::string> all;
    for (const ByteView record : file.records()) all.emplace_back(as_text(record));
    return all;
  }
  void overwrite(std::streamoff at, char byte) {
    std::fstream(path_, std::ios::in | std::ios::out).seekp(at).put(byte);
  }

  test::TempDir folder_;
  const std::string path_ = folder_.file("records");
};

TEST_F(MappedRecordsTest, GrowsToItsLimitAndCanStillKeepAllRecords) {
  MappedRecords file = open();
  const std::string record(1000, 'x');
  std::size_t taken = 0;
  while (file.append(as_bytes(record))) ++taken;
  EXPECT_EQ(taken, 32u);
  EXPECT_TRUE(file.replace(file.records()));
  EXPECT_EQ(texts(), std::vector<std::string>(taken, record));
  EXPECT_EQ(std::filesystem::file_size(path_), 64u * 1024);
}

TEST_F(MappedRecordsTest, EndsAtADamagedRecordAndRefusesALaterVersion) {
  for (const char* text : {"one", "two", "three"}) ASSERT_TRUE(open().append(as_bytes(text)));
  overwrite(16 + 8 + 2, 'x');
  EXPECT_EQ(texts(), std::vector<std::string>{"one"});
  overwrite(7, 2);
  EXPECT_EQ(MappedRecords::open(path_, 0).error().code, Errc::unsupported);
  overwrite(0, 'x');
  EXPECT_TRUE(texts().empty());
}

TEST_F(MappedRecordsTest, ACopyHasAnotherIdentity) {
  const std::uint64_t identity = open().identity();
  EXPECT_EQ(open().identity(), identity);
  std::filesystem::copy_file(path_, folder_.file("copy"));
  std::filesystem::rename(folder_.file("copy"), path_);
  EXPECT_NE(open().identity(), identity);
}

// The child keeps the last three or more numbers of a count, and spends its time on replacements.
TEST_F(MappedRecordsTest, AKillLeavesAWholeList) {
  const auto record_of = [](int n) { return std::to_string(n) + std::string(2000, ' '); };
  for (int n = 0; n < 3; ++n) ASSERT_TRUE(open().append(as_bytes(record_of(n))));
  Random random(1);
  for (int kills = 0; kills < 40; ++kills) {
    int ready[2];
    ASSERT_EQ(::pipe(ready), 0);
    const FileDescriptor from_child(ready[0]), to_parent(ready[1]);
    const int first = std::stoi(texts().back()) + 1;
    const int told_at = first + static_cast<int>(random.below(50));
    const pid_t child = ::fork();
    if (child == 0) {
      MappedRecords file = open();
      for (int n = first; file.append(as_bytes(record_of(n))); ++n) {
        if (n == told_at && ::write(ready[1], "x", 1) != 1) break;
        const std::vector<ByteView> all = file.records();
        if (!file.replace(std::span(all).last(3))) break;
      }
      ::_exit(1);
    }
    char byte = 0;
    ASSERT_EQ(::read(ready[0], &byte, 1), 1);
    ::kill(child, SIGKILL);
    ::waitpid(child, nullptr, 0);
    const std::vector<std::string> left = texts();
    ASSERT_GE(left.size(), 3u);
    ASSERT_GE(std::stoi(left.back()), told_at);
    for (std::size_t i = 1; i < left.size(); ++i)
      ASSERT_EQ(left[i], record_of(std::stoi(left[i - 1]) + 1));
  }
}

}  // namespace
}  // namespace dunlin::storage
