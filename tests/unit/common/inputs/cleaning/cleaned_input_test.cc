#include "common/inputs/cleaning/cleaned_input.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/support/fake_sink.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

TEST(FixedTags, JoinTheTagsOfAFileWithoutReplacingThem) {
  const test::TempDir folder;
  const std::string file = folder.write(
      "a.csv", "time;id;site;t\n1600000001;007;1;2,5\n1600000002;;2;3\n1600000003;1,5;3;4\n");
  const std::string keys = "type = 'csv'\nfile = '" + file + "'\ntime = 'time'\ntags = ['id']\n" +
                           "fixed_tags = {site = 'north', id = 'none'}\n";
  test::FakeSink sink;
  for (int run = 0; run < 2; ++run)
    ASSERT_TRUE(test::InputRun(sink, test::make_input(keys).input).wait().ok());
  EXPECT_THAT(sink.lines(),
              testing::ElementsAre("csv 1600000001000000 id='007' site_1=1 t=2.5 site='north'",
                                   "csv 1600000002000000 id='none' site_1=2 t=3 site='north'",
                                   "csv 1600000003000000 id='1,5' site_1=3 t=4 site='north'"));
  const std::vector<Field> fields = sink.batches().at(0).schema.fields;
  EXPECT_EQ(fields.front(), (Field{"id", FieldType::tag}));
  EXPECT_EQ(fields.back(), (Field{"site", FieldType::tag}));
}

TEST(FixedTags, NeedAText) {
  for (const std::string value : {"''", "1"})
    EXPECT_EQ(test::make_input("type = 'host'\nfixed_tags.a = " + value).errors.size(), 1U);
}

}  // namespace
}  // namespace dunlin::inputs
