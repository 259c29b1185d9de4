#include "common/api/auth/tokens.h"

#include <gmock/gmock.h>

#include "common/base/os/files.h"
#include "tests/support/temp_dir.h"

namespace dunlin::api {
namespace {

TEST(AccessTokens, SurviveARestartAsHashesUntilTheyAreRevoked) {
  const test::TempDir folder;
  const std::string file = folder.file("tokens.json");
  AccessTokens tokens(file);
  const std::string first = tokens.add({"first", true, false, 7}).value();
  const std::string second = tokens.add({"second", false, true}).value();
  EXPECT_THAT(first, testing::MatchesRegex("dunlin_[0-9a-f]{48}"));
  EXPECT_EQ(read_small_file(file)->find(first.substr(7)), std::string::npos);
  ASSERT_TRUE(tokens.revoke("second").ok());
  EXPECT_FALSE(tokens.find(second));
  EXPECT_EQ(tokens.revoke("second").error().code, Errc::not_found);

  const AccessTokens again(file);
  const AccessToken found = again.find(first).value();
  EXPECT_TRUE(found.name == "first" && found.read && !found.append && found.created == 7);
  EXPECT_FALSE(again.find(second));
  EXPECT_FALSE(again.find(first.substr(0, first.size() - 1)));
}

TEST(AccessTokens, RefuseBadNamesAndRevokeEvenIfTheyCannotSave) {
  const test::TempDir folder;
  AccessTokens tokens(folder.file("tokens.json"));
  const std::string secret = tokens.add({"a", true}).value();
  EXPECT_EQ(tokens.add({"a", true}).error().code, Errc::exists);
  EXPECT_EQ(tokens.add({"b"}).error().code, Errc::invalid_argument);
  for (const char* name : {"", "a b", "..", "a/b", "-a"})
    EXPECT_EQ(tokens.add({name, true}).error().code, Errc::invalid_argument) << name;
  std::filesystem::remove_all(folder.path());
  EXPECT_EQ(tokens.revoke("a").error().code, Errc::io);
  EXPECT_FALSE(tokens.find(secret));
  EXPECT_EQ(tokens.problems().size(), 1U);
}

TEST(AccessTokens, ADamagedFileIsReportedAndNotOverwritten) {
  const test::TempDir folder;
  for (const char* text : {"", "{", "[]", R"({"tokens": [{"name": 1}]})"}) {
    AccessTokens tokens(folder.write("tokens.json", text));
    EXPECT_EQ(tokens.problems().at(0).code, "file_damaged") << text;
    EXPECT_EQ(tokens.add({"a", true}).error().code, Errc::corrupt);
    EXPECT_FALSE(tokens.find("dunlin_"));
  }
}

TEST(AccessTokens, ClientsMaySendTheirSecretInManyForms) {
  using testing::ElementsAre;
  const auto in_header = [](const char* value) {
    return secrets_of({.headers = {{"authorization", value}}});
  };
  // The example of RFC 7617.
  EXPECT_THAT(in_header("Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ=="), ElementsAre("open sesame"));
  for (const char* value : {"Token s", "token  s", "Token a user:s", "Bearer s"})
    EXPECT_THAT(in_header(value), ElementsAre("s")) << value;
  for (const char* value : {"", "Token", "Digest s"}) EXPECT_THAT(in_header(value), ElementsAre());
  EXPECT_THAT(in_header("Basic !"), ElementsAre(""));
  EXPECT_THAT(secrets_of({.path = "/query",
                          .query = {{"p", "s"}},
                          .headers = {{"content-type", "application/x-www-form-urlencoded"}},
                          .body = "u=a&p=t%21"}),
              ElementsAre("s", "t!"));
}

TEST(TokenRevocation, IsSavedOnceTheDiskWorksAgain) {
  const test::TempDir folder;
  const std::string file = folder.file("tokens.json");
  AccessTokens tokens(file);
  const std::string secret = tokens.add({"door", true}).value();
  std::filesystem::create_directory(file + ".new");  // makes each save fail
  EXPECT_FALSE(tokens.revoke("door").ok());
  EXPECT_EQ(tokens.problems().size(), 1U);
  std::filesystem::remove(file + ".new");
  EXPECT_TRUE(tokens.problems().empty());
  EXPECT_FALSE(AccessTokens(file).find(secret));
}

}  // namespace
}  // namespace dunlin::api
