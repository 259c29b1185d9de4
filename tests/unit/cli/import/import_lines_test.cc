#include "cli/import/import_lines.h"

#include <gmock/gmock.h>

#include "common/query/output/export_format.h"
#include "common/series/retention.h"
#include "tests/support/temp_dir.h"

namespace dunlin::cli {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::Pair;

class ImportLines : public testing::Test {
 protected:
  // Returns what the node has got, with the name of a database before its lines, and any error.
  std::string sent(const std::string& text, LineOptions options = {}) {
    std::string got;
    destination_.post = [&](const Destination::Batch& batch) -> Result<LineCounts> {
      const auto& [database, body, name, again] = batch;
      if (receipts_ && receipts_->contains(name) && !again) return LineCounts{.repeated = true};
      if (batches_left_-- == 0) return {Errc::closed, "interrupted"};
      if (receipts_) receipts_->insert(name);
      got += "[" + database + "]" + body.substr(1);
      LineCounts counts = refusals_;
      counts.stored = static_cast<std::uint64_t>(std::ranges::count(body, '\n')) - 1;
      return counts;
    };
    report_ = {};
    const auto file = InputFile::open(folder_.write("file", text));
    if (!file.ok()) return file.error().context;
    options.format = format_of_file((*file)->peek().value());
    if (options.format == FileFormat::csv) return "CSV";
    const Result<void> done = import_lines(**file, options, destination_, report_);
    return got + (done.ok() ? "" : done.error().context);
  }
  std::vector<std::uint64_t> bad_lines() const {
    std::vector<std::uint64_t> numbers;
    for (const auto& [number, why] : report_.counts.errors) numbers.push_back(number);
    return numbers;
  }
  static std::string many_lines(int count) {
    std::string text;
    for (int i = 0; i < count; ++i)
      text += "m v=\"" + std::string(1000, 'x') + "\" " + std::to_string(i) + "\n";
    return text;
  }

  test::TempDir folder_;
  Destination destination_;
  std::optional<std::set<std::string>> receipts_;
  LineReport report_;
  LineCounts refusals_;
  int batches_left_ = -1;
};

const std::string kInspected = R"(# INFLUXDB EXPORT: 1677-09-21T00:12:43Z - 2262-04-11T23:47:16Z
# DDL
CREATE DATABASE "my home" WITH NAME autogen
# DML
# CONTEXT-DATABASE:my home
# CONTEXT-RETENTION-POLICY:autogen
# writing tsm data
°C,a=x\ y,b=1 note="two \"
# CONTEXT-DATABASE:lines\\" 2
°C,a=x\ y,b=1 v\=w=1 1
°C,a=x\ y,b=1 v\=w=2 2
# writing wal data
°C,b=1,a=x\ y v\=w=3 2
# CONTEXT-DATABASE:_internal
# CONTEXT-RETENTION-POLICY:monitor
runtime heap=1i 1
# CONTEXT-DATABASE:my home
# CONTEXT-RETENTION-POLICY:year
m v=1e+30 -5
)";

TEST_F(ImportLines, JoinsTheFieldsOfInfluxInspectAndFollowsItsDatabases) {
  EXPECT_EQ(sent(kInspected), R"([my home]
°C,a=x\ y,b=1 v\=w=1 1
°C,a=x\ y,b=1 note="two \"
# CONTEXT-DATABASE:lines\\",v\=w=3 2
[my home/year]
m v=1e+30 -5
)");
  EXPECT_EQ(report_.internal_lines, 1U);
  EXPECT_EQ(report_.databases.at("my home").values, 3U);
  EXPECT_THAT(sent(kInspected, {.database = "new"}), testing::ContainsRegex("new\\].*new/year\\]"));
  sent(kInspected + "m v=1 17000");
  EXPECT_THAT(report_.counts.errors, ElementsAre(Pair(20, HasSubstr("incomplete"))));
}

TEST_F(ImportLines, NeverMergesTwoRetentionPolicies) {
  const auto exported = [](const std::string& one, const std::string& two, bool listed) {
    std::string ddl = "# DDL\n", dml = "# DML\n# CONTEXT-DATABASE:d\n";
    for (const std::string& policy : {one, two}) {
      if (listed) ddl += "CREATE DATABASE d WITH NAME \"" + policy + "\"\n";
      dml +=
          "# CONTEXT-RETENTION-POLICY:" + policy + (policy == one ? "\nm v=1 5\n" : "\nm v=2 5\n");
    }
    return ddl + dml;
  };
  const auto refused = testing::AllOf(HasSubstr("merge"), testing::Not(HasSubstr("v=2")));
  for (const bool listed : {false, true}) {
    const std::string file = exported("raw", "sums", listed);
    EXPECT_EQ(sent(file), "[d/raw]\nm v=1 5\n[d/sums]\nm v=2 5\n");
    EXPECT_EQ(sent(file, {.default_policy = "raw"}), "[d]\nm v=1 5\n[d/sums]\nm v=2 5\n");
    EXPECT_THAT(sent(file, {.default_policy = "typo"}), HasSubstr("no retention policy typo"));
    EXPECT_THAT(sent(file, {.database = "d/autogen"}), refused);
    EXPECT_THAT(sent(file, {.database = "d/raw"}), refused);
    EXPECT_THAT(sent(exported("autogen", "raw", listed), {.default_policy = "raw"}), refused);
    EXPECT_THAT(sent(exported("autogen", "default", listed)), refused);
  }
  EXPECT_THAT(sent("m,_db=a v=1 5\nm,_db=b v=2 5\n", {.database = "d", .precision = "ns"}),
              refused);
}

TEST_F(ImportLines, NeverMergesAPolicyWithThatOfAnEarlierImport) {
  receipts_.emplace();
  std::string node;
  bool forced = false;
  destination_.begin = [&](const std::string& database, const std::string& policy) {
    const std::string log = folder_.file(node + "log.db");
    auto db = storage::Connection::open(log, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE).value();
    EXPECT_TRUE(db.execute("CREATE TABLE IF NOT EXISTS meta(key PRIMARY KEY, value)").ok());
    return series::RetentionWatch(log).begin_import(database, policy, forced);
  };
  const auto import = [&](const std::string& policy, bool force = false) {
    forced = force;
    return sent("# DML\n# CONTEXT-RETENTION-POLICY:" + policy + "\nm v=\"" + policy + "\" 5\n",
                {.database = "d", .default_policy = policy, .precision = "ns"});
  };
  EXPECT_EQ(import("raw"), "[d]\nm v=\"raw\" 5\n");
  EXPECT_THAT(import("sums"), testing::StartsWith("an earlier import has stored"));
  EXPECT_EQ(import("raw"), "");
  EXPECT_EQ(import("sums", true), "[d]\nm v=\"sums\" 5\n");

  node = "another";
  EXPECT_THAT(sent("m v=1 5\n", {.database = "d", .default_policy = "raw"}),
              testing::StartsWith("the file names no"));
  EXPECT_EQ(sent("m v=1 5\n", {.database = "d", .precision = "ns"}), "[d]\nm v=1 5\n");
  EXPECT_THAT(import("sums"), testing::StartsWith("an earlier import has stored"));
}

TEST_F(ImportLines, PassesPlainReadingsOnAndNamesBadLines) {
  const std::string text =
      "m a=1 5\r\nm b=2 5\nm a=1\nm a=NaN 6\nm,t a=1 6\nm a=\"open 6\nm a=1 x\nm\n" +
      std::string(600'000, 'x') + "\nm,_db=a\\ b c=t 7\n\nm a=99999999999999999999u 8\nm a=\"x\" 9";
  EXPECT_THAT(sent(text), HasSubstr("--precision"));
  EXPECT_EQ(sent(text, {.precision = "us"}),
            "[a b]\nm c=t 7000\n[]\nm a=1 5000\nm b=2 5000\nm a=\"x\" 9000\n");
  EXPECT_THAT(bad_lines(), ElementsAre(3, 4, 5, 6, 7, 8, 9, 12));
  EXPECT_EQ(report_.counts.refused, 8U);
}

TEST_F(ImportLines, NamesTheLineOfTheFileThatTheNodeRefuses) {
  refusals_ = {.refused = 1, .errors = {{4, "no"}}};
  sent("z v=1 1\n\n\n\n\na v=\"\n\" 1\n", {.database = "d", .precision = "s"});
  EXPECT_THAT(report_.counts.errors, ElementsAre(Pair(1, "no")));
}

TEST_F(ImportLines, ReadsAnnotatedCsv) {
  const std::string text =
      "#group,false,false,true,false,false,true,true,true\r\n"
      "#datatype,string,long,dateTime:RFC3339,dateTime:RFC3339,double,string,string,string\r\n"
      "#default,_result,,,,,,,\r\n"
      ",result,table,_start,_time,_value,_field,_measurement,room\r\n"
      ",,0,1970-01-01T00:00:00Z,2023-11-14T22:13:20.000000001Z,1.5,t,air,\"a, b\"\r\n"
      ",,0,1970-01-01T00:00:00Z,2023-11-14T22:13:21Z,,t,air,\"a, b\"\r\n"
      ",,1,1970-01-01T00:00:00Z,2023-11-14T23:13:20.5+01:00,2,t,air,\r\n"
      ",,1,1970-01-01T00:00:00Z,2023-13-14T22:13:20Z,2,t,air,\r\n"
      ",,1,1970-01-01T00:00:00Z,2023-11-14T22:13:20Z,\"2,x=3\",t,air,\r\n"
      "\r\n"
      "#datatype,string,long,dateTime:RFC3339,string,string,long,string,boolean\r\n"
      "#group,false,false,false,true,true,false,false,false\r\n"
      ",result,table,_time,_measurement,room,n,note,ok\r\n"
      ",,2,2023-11-14T22:13:20.000000001Z,air,\"a, b\",7,\"x \"\"y\"\"\r\n#z\",true\r\n";
  EXPECT_THAT(sent(text), HasSubstr("--database"));
  EXPECT_EQ(sent(text, {.database = "home"}),
            "[home]\nair t=2 1700000000500000000\n"
            "air,room=a\\,\\ b t=1.5,n=7i,note=\"x \\\"y\\\"\n#z\",ok=true 1700000000000000001\n");
  EXPECT_THAT(bad_lines(), ElementsAre(8, 9));
  EXPECT_THAT(sent(text + "\r\n#datatype,string,string\r\n,error,reference\r\n,out of memory,\r\n",
                   {.database = "home"}),
              HasSubstr("out of memory"));
  EXPECT_THAT(sent(",result,table,_time,_value\n", {.database = "home"}), HasSubstr("--raw"));
  EXPECT_EQ(sent("#datatype measurement,tag,long,dateTime:number\nm,host,n,time\ncpu,a,1,5\n",
                 {.database = "home"}),
            "[home]\ncpu,host=a n=1i 5\n");
}

TEST_F(ImportLines, RecognisesOtherFiles) {
  for (const char* text : {"time,v\n2024-01-01 10:00,1\n", "# a logger\ntime;note\n1;a=1\n"})
    EXPECT_EQ(sent(text), "CSV");
  EXPECT_EQ(sent(""), "");
  EXPECT_EQ(sent("{\"time\":1,\"stream\":\"m\",\"node\":\"1f\",\"name\":\"pond\",\"fields\":{"
                 "\"name\":2.0}}\n{}\n" +
                 std::string(100'000, '[')),
            "[]\nm,device_name=pond name=2.0 1000\n");
  EXPECT_THAT(bad_lines(), ElementsAre(2, 3));
}

TEST_F(ImportLines, DecompressesAndNoticesDamage) {
  const std::string text = many_lines(1500);
  const LineOptions options{.database = "d", .precision = "ns"};
  for (const std::string method : {"gzip", "zstd"}) {
    const std::string packed = query::compressed(text.substr(0, 777), method) +
                               query::compressed(text.substr(777), method);
    EXPECT_TRUE(sent(packed, options) == sent(text, options)) << method;
    EXPECT_EQ(report_.counts.stored, 1500U);
    EXPECT_THAT(sent(packed.substr(0, packed.size() - 3), options), HasSubstr("is incomplete"));
    EXPECT_THAT(sent(packed + "no such data", options), HasSubstr("is damaged"));
  }
}

TEST_F(ImportLines, NamesThePipeForOtherCompressions) {
  EXPECT_THAT(sent("\xfd\x37zXZ"), HasSubstr("use a pipe: xzcat "));
  EXPECT_THAT(sent("BZh91AY&SY"), HasSubstr("use a pipe: bzcat "));
  EXPECT_THAT(sent("PK\x03\x04"), HasSubstr("use a pipe: unzip -p "));
}

TEST_F(ImportLines, ResumesAfterTheLastConfirmedBatch) {
  const std::string text = many_lines(5000);
  const LineOptions options{.database = "d", .precision = "ns"};
  receipts_.emplace();
  const auto counts = [&] { return std::pair(report_.counts.stored, report_.counts.known); };
  batches_left_ = 1;
  EXPECT_TRUE(sent(text, options).ends_with("interrupted"));
  const std::uint64_t first = report_.counts.stored;
  EXPECT_GT(first, 0U);
  sent(text, options);
  EXPECT_THAT(counts(), Pair(5000 - first, first));
  sent(text, options);
  EXPECT_THAT(counts(), Pair(0, 5000));
  sent("a v=1 1\n" + text, options);
  EXPECT_THAT(counts(), Pair(5001, 0)) << "another file";
  receipts_->clear();
  sent(text, options);
  EXPECT_THAT(counts(), Pair(5000, 0));
  destination_.again = true;
  sent(text, options);
  EXPECT_THAT(counts(), Pair(5000, 0));
}

}  // namespace
}  // namespace dunlin::cli
