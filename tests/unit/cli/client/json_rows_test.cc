#include "cli/client/json_rows.h"

#include <gtest/gtest.h>

#include "common/http/message.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {
namespace {

// Feeds an answer in pieces, and returns its rows as JSON.
Result<std::string> reparsed(const std::string& answer, std::size_t piece) {
  query::RowWriter writer(query::RowWriter::Format::json);
  JsonRows rows(writer);
  std::string text;
  for (std::size_t at = 0; at < answer.size(); at += piece) {
    text += answer.substr(at, piece);
    DUNLIN_TRY(rows.take(text));
  }
  DUNLIN_TRY(rows.finish());
  return writer.finish() + "\n";
}

const std::string kSomeRows =
    R"({"columns":["a\"]","b"],"rows":[[-7,"x\\\n],é"],[null,1e+300],[2.0,""])";

TEST(JsonRows, ReadsAnAnswerInAnyPieces) {
  const std::string answer = kSomeRows + "],\"truncated\":false}\n";
  for (std::size_t size = 1; size < answer.size(); ++size) {
    EXPECT_EQ(reparsed(answer, size).value(), answer);
    EXPECT_EQ(reparsed(answer.substr(0, size), 5).error().code, Errc::closed) << size;
  }
}

TEST(JsonRows, ReadsTheTypesBeforeTheRows) {
  const std::string answer =
      R"({"columns":["day"],"types":["time"],"units":[null],"zones":["+01:00"],"rows":[[0]],)"
      "\"truncated\":false}\n";
  query::RowWriter writer(query::RowWriter::Format::text);
  JsonRows rows(writer);
  for (std::string pending; const char next : answer) ASSERT_TRUE(rows.take(pending += next).ok());
  EXPECT_EQ(writer.finish(), "day\n1970-01-01T01:00:00.000+01:00\n");
}

TEST(JsonRows, ReportsWhyAnAnswerIsIncomplete) {
  const std::string failed =
      kSomeRows + "\n" + http::problem({Errc::corrupt, "a hole"}).body + "\n";
  EXPECT_EQ(reparsed(failed, 3).error().code, Errc::corrupt);
  EXPECT_EQ(reparsed(kSomeRows + "],\"truncated\":true}\n", 3).error().code, Errc::malformed);
  for (const std::string& wrong :
       {kSomeRows + ",[1]", kSomeRows + ",[{},1]", std::string("<html>a page</html>")})
    EXPECT_EQ(reparsed(wrong, 3).error().code, Errc::malformed) << wrong;
}

}  // namespace
}  // namespace dunlin::cli
