#include "common/base/config/typed_text.h"

#include <gmock/gmock.h>

#include "common/base/config/definition.h"
#include "tests/support/temp_dir.h"

namespace dunlin::config {
namespace {

using namespace std::string_view_literals;

std::string typed(std::string_view bytes) {
  const Result<Tree> tree = parse_typed_toml(bytes, "f");
  return tree.ok() ? inline_toml(*tree) : tree.error().context;
}

TEST(TypedToml, GivesTheResultOfACleanFile) {
  const std::string clean = typed("[[input]]\ntype = 'w1'\non = true\ntags = {Room = \"Al's\"}");
  ASSERT_THAT(clean, ::testing::StartsWith("{input = [{"));
  for (const std::string_view bytes : {
           "[[input]]\ntype = “w1”\non = true\ntags = {Room = „Al’s“}"sv,
           "[[input]]\ntype = ‘w1'\non = true\ntags = {\"Room” = \"Al's”}"sv,
           "[[input]]\rtype = 'w1'\r\non = true\rtags = {Room = \"Al's\"}"sv,
           "\ufeff[[input]]\ntype\u00a0= 'w1'\n\u200bon = true\ntags = {Room = \"Al's\"}"sv,
           "```toml\n[[input]]\ntype = 'w1'\non = true\ntags = {Room = \"Al's\"}\n```"sv,
           "[Input] # one\nType = “W1”\nOn = True\nTags.Room = \"Al's\""sv,
       })
    EXPECT_EQ(typed(bytes), clean) << bytes;
  EXPECT_EQ(typed("\xff\xfe"
                  "a\0=\0\x1c\x20\xac\x20\x1d\x20"sv),
            R"({a = "€"})");
}

TEST(TypedToml, LeavesValidTextsAlone) {
  for (const std::string toml : {
           "a = \"say \\\"“hi”\u00a0\" # it’s\nb = ['C:\\',\n \"Bob’s\",\n]\n",
           "a = \"\"\"\n“x”\n```\n[input]\n\"\"\"\"\nB = '''\n\u00a0‘y’'''\n",
           "[[input]]\ntype = '${KIND}'\nid = 'A'\nm.'a=B' = true\n[input.columns]\nType = 'X'\n",
       }) {
    EXPECT_EQ(typed(toml + "z = “1”"), inline_toml(parse_toml(toml + "z = '1'", "f").value()));
  }
}

TEST(TypedToml, NamesTheLineAndTheCause) {
  EXPECT_THAT(typed("a = 1\r\nb = 'K\xfc"
                    "che'"),
              ::testing::StartsWith("f:2: this is not UTF-8"));
  for (const std::string line : {"b = shed", "b = 0,5", "b = 10s"})
    EXPECT_THAT(typed("a = 1\n" + line), ::testing::StartsWith("f:2: write a text in quotes"));
  EXPECT_THAT(typed("a = 1\na = 2"), ::testing::HasSubstr("redefine"));
}

TEST(TypedToml, ServesFilesAndPastedInputs) {
  const test::TempDir folder;
  Result<Document> file = Document::load({folder.write("agent.toml", "name = “barn”"), {}});
  ASSERT_TRUE(file.ok());
  EXPECT_EQ(file->root().text("name"), "barn");
  EXPECT_EQ(inline_toml(parse_definitions("type = “w1”", "f").value().at(0)), R"({type = "w1"})");
}

}  // namespace
}  // namespace dunlin::config
