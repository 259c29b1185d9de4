#include "gateway/server/host/command.h"

#include <gtest/gtest.h>

namespace dunlin::host {
namespace {

TEST(Command, ReturnsTheOutputOfTheProgram) {
  EXPECT_EQ(run({.argv = {"cat"}, .stdin_text = "a\nb"}).value(), "a\nb");
  EXPECT_EQ(run({{"sh", "-c", "printf '%s' \"$WORD\""}, {"WORD=two words"}}).value(), "two words");
}

TEST(Command, NoShellReadsTheArguments) {
  EXPECT_EQ(run({{"printf", "%s", "$(echo no) ; *"}}).value(), "$(echo no) ; *");
}

TEST(Command, AFailureQuotesTheExitCodeAndErrorOutput) {
  const auto failed = run({{"sh", "-c", "echo it is full >&2; exit 3"}});
  ASSERT_FALSE(failed.ok());
  EXPECT_EQ(failed.error().message(), "io: sh failed with code 3: it is full");
  EXPECT_EQ(run({{"sh", "-c", "kill -9 $$"}}).error().context, "sh failed with code 137: ");
}

TEST(Command, SaysWhatToInstall) {
  EXPECT_EQ(run({{"no-such-program"}}).error().message(),
            "not_found: no-such-program is not installed");
}

// stdin and stderr are anonymous files, and stdout is a pipe.
TEST(Command, HandsOnNoOpenFiles) {
  EXPECT_EQ(run({{"sh", "-c", "ls -l /proc/self/fd | grep -c deleted"}}).value(), "2\n");
}

}  // namespace
}  // namespace dunlin::host
