#include "gateway/users/accounts.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "tests/support/temp_dir.h"

namespace dunlin::gateway {
namespace {

TEST(AccountsTest, SessionsSurviveARestartExpireAndAreBounded) {
  const test::TempDir folder;
  Accounts accounts(folder.file("users.json"));
  ASSERT_TRUE(accounts.add({"ada", "viewer"}, "long enough").ok());
  const std::string first = accounts.open_session("ada", 0);
  const Accounts restarted(folder.file("users.json"));
  EXPECT_TRUE(restarted.verify("ada", "long enough").ok());
  EXPECT_TRUE(restarted.holder_of(first, Accounts::kSessionLifetime - 1));
  EXPECT_FALSE(restarted.holder_of(first, Accounts::kSessionLifetime));
  for (std::size_t i = 0; i < Accounts::kSessionsMax; ++i)
    EXPECT_TRUE(accounts.holder_of(accounts.open_session("ada", 1), 1));
  EXPECT_FALSE(accounts.holder_of(first, 1));
}

TEST(AccountsTest, VerifiesThePasswordsThatAnAgentHasHashed) {
  const test::TempDir folder;
  const Accounts accounts(folder.write("users.json", R"({"users": [{
    "name": "ada", "role": "viewer", "created_us": 0, "generation": "a", "sessions": {},
    "scrypt_n": 2048, "salt": "salt",
    "hash": "af8c25d81dee8be6af43c5cbc142fb02c07de063be825731d6ed7df43bf3e24d"}]})"));
  EXPECT_TRUE(accounts.verify("ada", "long enough").ok());
  EXPECT_FALSE(accounts.verify("ada", "long enough?").ok());
}

TEST(AccountsTest, ADamagedFileAdmitsNobodyAndOffersNoSetup) {
  const test::TempDir folder;
  for (const char* text : {"", "{}", R"({"users":null})", R"({"users":[{"name":"a"}]})"}) {
    Accounts accounts(folder.write("users.json", text));
    EXPECT_TRUE(accounts.were_used());
    EXPECT_EQ(accounts.setup_code(0, true).value(), "");
    EXPECT_EQ(accounts.verify("a", "").error().code, Errc::corrupt);
    EXPECT_EQ(accounts.problems().size(), 1U);
  }
}

TEST(AccountsTest, TheSetupCodeLastsForADay) {
  const test::TempDir folder;
  Accounts accounts(folder.file("users.json"));
  EXPECT_FALSE(is_same_secret("", accounts.setup_code(0, false).value()));
  const std::string code = accounts.setup_code(0, true).value();
  EXPECT_EQ(accounts.setup_code(1, true).value(), code);
  EXPECT_EQ(accounts.setup_code(kUtcDay, false).value(), "");
  EXPECT_NE(accounts.setup_code(kUtcDay, true).value(), code);
}

TEST(AccountsTest, AFailingDiskStopsNeitherASignInNorARemoval) {
  const test::TempDir folder;
  std::filesystem::create_directory(folder.file("data"));
  Accounts accounts(folder.file("data/users.json"));
  ASSERT_TRUE(accounts.add({"eve", "operator"}, "long enough").ok());
  std::filesystem::rename(folder.file("data"), folder.file("away"));
  const std::string session = accounts.open_session("eve", 0);
  EXPECT_TRUE(accounts.holder_of(session, 0));
  EXPECT_FALSE(accounts.remove("eve").ok());
  EXPECT_FALSE(accounts.holder_of(session, 0));
  EXPECT_EQ(accounts.problems().size(), 1U);
  std::filesystem::rename(folder.file("away"), folder.file("data"));
  EXPECT_TRUE(accounts.problems().empty());
  EXPECT_TRUE(Accounts(folder.file("data/users.json")).empty());
}

}  // namespace
}  // namespace dunlin::gateway
