#include "gateway/users/accounts.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "tests/support/temp_dir.h"

namespace dunlin::api {
namespace {

TEST(AccountsTest, SessionsSurviveARestartExpireAndAreBounded) {
  const test::TempDir folder;
  Accounts accounts(folder.file("users.json"), Role::agent);
  ASSERT_TRUE(accounts.add({"ada", "viewer"}, "long enough").ok());
  const std::string first = accounts.open_session("ada", 0);
  const Accounts restarted(folder.file("users.json"), Role::gateway);
  EXPECT_TRUE(restarted.verify("ada", "long enough").ok());
  EXPECT_TRUE(restarted.holder_of(first, Accounts::kSessionLifetime - 1));
  EXPECT_FALSE(restarted.holder_of(first, Accounts::kSessionLifetime));
  for (std::size_t i = 0; i < Accounts::kSessionsMax; ++i)
    EXPECT_TRUE(accounts.holder_of(accounts.open_session("ada", 1), 1));
  EXPECT_FALSE(accounts.holder_of(first, 1));
}

TEST(AccountsTest, ADamagedFileAdmitsNobodyAndOffersNoSetup) {
  const test::TempDir folder;
  for (const char* text : {"", "{}", R"({"users":null})", R"({"users":[{"name":"a"}]})"}) {
    Accounts accounts(folder.write("users.json", text), Role::gateway);
    EXPECT_TRUE(accounts.were_used());
    EXPECT_EQ(accounts.setup_code(0, true).value(), "");
    EXPECT_EQ(accounts.verify("a", "").error().code, Errc::corrupt);
    EXPECT_EQ(accounts.problems().size(), 1U);
  }
}

TEST(AccountsTest, TheSetupCodeLastsForADay) {
  const test::TempDir folder;
  Accounts accounts(folder.file("users.json"), Role::gateway);
  EXPECT_FALSE(is_same_secret("", accounts.setup_code(0, false).value()));
  const std::string code = accounts.setup_code(0, true).value();
  EXPECT_EQ(accounts.setup_code(1, true).value(), code);
  EXPECT_EQ(accounts.setup_code(kUtcDay, false).value(), "");
  EXPECT_NE(accounts.setup_code(kUtcDay, true).value(), code);
}

TEST(AccountsTest, AFailingDiskStopsNeitherASignInNorARemoval) {
  const test::TempDir folder;
  std::filesystem::create_directory(folder.file("data"));
  Accounts accounts(folder.file("data/users.json"), Role::agent);
  ASSERT_TRUE(accounts.add({"eve", "operator"}, "long enough").ok());
  std::filesystem::rename(folder.file("data"), folder.file("away"));
  const std::string session = accounts.open_session("eve", 0);
  EXPECT_TRUE(accounts.holder_of(session, 0));
  EXPECT_FALSE(accounts.remove("eve").ok());
  EXPECT_FALSE(accounts.holder_of(session, 0));
  EXPECT_EQ(accounts.problems().size(), 1U);
  std::filesystem::rename(folder.file("away"), folder.file("data"));
  EXPECT_TRUE(accounts.problems().empty());
  EXPECT_TRUE(Accounts(folder.file("data/users.json"), Role::agent).empty());
}

}  // namespace
}  // namespace dunlin::api
