#include "common/inputs/drivers/stdin/stdin.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include "common/base/os/stop_event.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_sink.h"
#include "tests/support/manual_clock.h"

namespace dunlin::inputs {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

class LinesInputTest : public ::testing::Test {
 protected:
  LinesInputTest() {
    int ends[2] = {-1, -1};
    EXPECT_EQ(::pipe(ends), 0);
    out_ = FileDescriptor(ends[0]);
    in_ = FileDescriptor(ends[1]);
  }
  void send(std::string_view text) {
    ASSERT_EQ(::write(in_.get(), text.data(), text.size()), static_cast<ssize_t>(text.size()));
  }
  FileDescriptor out_, in_;
  test::FakeSink sink_;
};

InputFormat format_with(const std::string& keys, const std::string& stream = "stdin") {
  auto document = config::Document::parse(keys, "test.toml", {});
  const InputFormat format =
      InputFormat::from(document->root(), format_key(document->root()), stream);
  EXPECT_THAT(document->errors(), IsEmpty());
  return format;
}

TEST_F(LinesInputTest, ReadsJsonLinesUntilTheInputEnds) {
  test::InputRun run(sink_, make_lines_input(format_with(""), out_.get(), "stdin"));
  send(
      "{\"stream\":\"x\",\"time\":1600000000,\"fields\":{\"a\":1}}\n\n{\"a\":2}\nnot "
      "json\n{\"a\":3}");
  in_.reset();
  ASSERT_TRUE(run.wait().ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("x 1600000000000000 a=1", "stdin 1700000000000000 a=2",
                                         "stdin 1700000000000000 a=3"));
  ASSERT_EQ(sink_.reports().size(), 1u);
  EXPECT_EQ(sink_.reports()[0].where, "stdin:4");
}

TEST_F(LinesInputTest, ReadsLineProtocol) {
  test::InputRun run(
      sink_,
      make_lines_input(format_with("format = 'line_protocol'\nprecision = 's'"), out_.get(), "in"));
  send("m,t=a f=1 1600000001\nm,t=b f=2 1600000002\n");
  // Readings arrive before the input ends.
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() == 2; }));
  in_.reset();
  ASSERT_TRUE(run.wait().ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("m 1600000001000000 t='a' f=1000000",
                                         "m 1600000002000000 t='b' f=2000000"));
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

TEST_F(LinesInputTest, ReadsPlainNumbersIntoOneField) {
  const InputFormat format = format_with("format = 'number'\nfield = 'level:decimal(2):m'", "well");
  test::InputRun run(sink_, make_lines_input(format, out_.get(), "in"));
  send("1.5\n\n \t-0.25 \r\nNaN\n1.5m\n2e1");
  in_.reset();
  ASSERT_TRUE(run.wait().ok());
  EXPECT_THAT(sink_.lines(),
              ElementsAre("well 1700000000000000 level=150", "well 1700000000000000 level=-25",
                          "well 1700000000000000",  // the value is missing
                          "well 1700000000000000 level=2000"));
  ASSERT_EQ(sink_.reports().size(), 1u);
  EXPECT_EQ(sink_.reports()[0].where, "in:5");
}

TEST_F(LinesInputTest, ADocumentMaySpanLines) {
  test::InputRun run(sink_, make_lines_input(format_with(""), out_.get(), "in"));
  // The second document is cut off. The driver must still read the third.
  send(
      "{\n  \"disk\": { \"name\": \"sda\" },\n\n  \"warm\": [\n 31,\n 32 ]\n}\n"
      "{\"a\":1,\n{\"a\":2}\n[\n{\"a\":3},\n{\"a\":4}\n]\n{\"a\":\n");
  in_.reset();
  ASSERT_TRUE(run.wait().ok());
  EXPECT_THAT(sink_.lines(),
              ElementsAre("stdin 1700000000000000 disk.name='sda' warm.0=31 warm.1=32",
                          "stdin 1700000000000000 a=2", "stdin 1700000000000000 a=3",
                          "stdin 1700000000000000 a=4"));
  ASSERT_EQ(sink_.reports().size(), 2u);
  EXPECT_EQ(sink_.reports()[0].where, "in:9");
  EXPECT_EQ(sink_.reports()[0].error.code, Errc::truncated);
  EXPECT_EQ(sink_.reports()[1].where, "in");
}

TEST_F(LinesInputTest, RowsNeedNoFormat) {
  test::InputRun run(sink_, make_lines_input(format_with(""), out_.get(), "in"));
  send("23.5,45.2,1013\nets Jan  8,rst cause:2\nnan, 45.3,1013.2\nON\n21.5\n");
  in_.reset();
  ASSERT_TRUE(run.wait().ok());
  EXPECT_THAT(
      sink_.lines(),
      ElementsAre("stdin 1700000000000000 column_1=23.5 column_2=45.2 column_3=1013",
                  "stdin 1700000000000000 column_2=45.3 column_3=1013.2",
                  "stdin 1700000000000000 value='ON'", "stdin 1700000000000000 value=21.5"));
  EXPECT_EQ(sink_.reports().size(), 1u);
}

TEST_F(LinesInputTest, ReadsCsvRows) {
  const InputFormat format = format_with(
      "format = \"csv\"\ntime = \"column_1\"\n[columns]\ncolumn_2 = \"t:decimal(1):Cel\"\n"
      "column_3 = \"h\"\n",
      "board");
  test::InputRun run(sink_, make_lines_input(format, out_.get(), "in"));
  send("1600000000;21,5;40\n1600000001;warm;41\n1600000002;21,7\nx;1;2\n");
  in_.reset();
  ASSERT_TRUE(run.wait().ok());
  EXPECT_THAT(sink_.lines(),
              ElementsAre("board 1600000000000000 t=215 h=40", "board 1600000001000000 h=41",
                          "board 1600000002000000 t=217"));
  EXPECT_EQ(sink_.reports().size(), 2u);
}

TEST_F(LinesInputTest, AQuotedCellMayHaveLineBreaksButAStrayQuoteLosesOneRow) {
  test::ManualClock clock;
  const InputFormat format = format_with("format = 'csv'");
  test::InputRun run(sink_, make_lines_input(format, out_.get(), "in"));
  send("1,\"a\n2,b\nc\"\n3,\"stray\n4,d\n");
  ASSERT_TRUE(test::eventually([&] {
    clock.advance(std::chrono::seconds(1));
    return sink_.rows() == 2;
  }));
  EXPECT_THAT(sink_.lines(), ElementsAre(testing::EndsWith("column_1=1 column_2='a\n2,b\nc'"),
                                         testing::EndsWith("column_1=4 column_2='d'")));
  EXPECT_EQ(sink_.reports().size(), 1u);
}

TEST_F(LinesInputTest, StopsWhileWaitingForInput) {
  test::InputRun run(sink_, make_lines_input(format_with(""), out_.get(), "stdin"));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_EQ(sink_.rows(), 0u);
}

TEST_F(LinesInputTest, EndsQuietlyWhenTheLogCloses) {
  sink_.set_refuse([](const StreamSchema&) -> Result<void> { return {Errc::closed, "stopping"}; });
  test::InputRun run(sink_, make_lines_input(format_with(""), out_.get(), "stdin"));
  send("{\"a\":2}\n");
  EXPECT_TRUE(run.wait().ok());
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

TEST(StdinInput, KeysAreChecked) {
  EXPECT_THAT(
      test::make_input("type = \"stdin\"\nformat = \"line_protocol\"\nprecision = \"s\"\n").errors,
      IsEmpty());
  EXPECT_THAT(
      test::make_input("type = \"stdin\"\nformat = \"number\"\nfield = \"t:int64:Cel\"\n").errors,
      IsEmpty());
  EXPECT_THAT(
      test::make_input("type = \"stdin\"\nformat = \"xml\"\nstream = \"a b\"\n").errors.size(), 2u);
}

}  // namespace
}  // namespace dunlin::inputs
