#include <fcntl.h>
#include <sys/file.h>

#include "common/base/os/file_descriptor.h"
#include "tests/interop/engines/fed_by_gateway.h"
#include "tests/support/small_disk.h"
#include "tests/support/snapshot.h"

namespace dunlin::test {
namespace {

// The folder that a sink of the type `files` fills.
class FileFolder final : public EngineServer {
 public:
  std::string sink_keys() const override {
    return "type = \"files\"\ninterval = \"50ms\"\nfolder = \"" + path + "\"\n";
  }
  Result<void> start() override { return {}; }
  void kill(std::uint64_t) override {}
  Result<void> backup() override {
    const FileDescriptor locked = lock();
    return copy_snapshot(path, folder_.file("backup"));
  }
  Result<void> restore() override {
    const FileDescriptor locked = lock();
    const std::string printed =
        sh("rm -r stream_* .dunlin/cursors && cp -a ../backup/stream_* . && "
           "cp -a ../backup/.dunlin/cursors ../backup/.dunlin/feeder-* .dunlin");
    return printed.empty() ? Result<void>() : Error{Errc::io, printed};
  }
  Result<std::vector<std::int64_t>> numbers() override {
    const std::string printed = sh("zcat stream_air/* | grep -v ^time | cut -d, -f3");
    std::istringstream lines(printed);
    std::vector<std::int64_t> numbers;
    for (std::int64_t n = 0; lines >> n;) numbers.push_back(n);
    if (!lines.eof()) return {Errc::io, printed};
    return numbers;
  }

  // Runs commands in the folder, and returns their output and errors.
  std::string sh(const std::string& commands) const {
    const std::string output = folder_.write("output", "");
    run_program({.program = "bash",
                 .args = {"-c", "cd " + path + " && " + commands},
                 .output_file = output});
    std::ostringstream text;
    text << std::ifstream(output).rdbuf();
    return text.str();
  }

 private:
  FileDescriptor lock() const {
    FileDescriptor file(::open((path + "/.dunlin/lock").c_str(), O_RDWR | O_CLOEXEC));
    EXPECT_EQ(::flock(file.get(), LOCK_EX), 0);
    return file;
  }
  TempDir folder_;

 public:
  const std::string path = folder_.file("files");
};

TEST(Files, HaveEachReadingOnceAfterKillsAndARestore) {
  FileFolder folder;
  expect_exactly_once(folder, 6);
}

class FilesSink : public FedByGateway {
 protected:
  std::string exported(const std::string& options) const {
    return folder_.sh(built_program("dunlin") + " reading export air --data-dir " +
                      gateway_->data_dir() + " " + options);
  }
  FileFolder folder_;
};

TEST_F(FilesSink, WritesWhatExportPrintsIntoTheFileOfEachDay) {
  start_fleet(folder_.sink_keys());
  ASSERT_TRUE(agent_->say("air t=21.5,note=\"a \\\"b\\\", c\",ok=true 1780358400000001\n"));
  ASSERT_TRUE(await_metric("readings_total", 1));
  ASSERT_TRUE(
      agent_->say("air t=1.5 1780272000000000\nair t=2.5 1780358401000000\n"
                  "../air t=4.5 1780272000000000\n"));
  post({{"stream", "air"}, {"columns", {"time", "t"}}, {"precision", "us"}, {"rows", {{5, 3.5}}}});
  ASSERT_TRUE(await_metric("readings_total", 5));
  EXPECT_EQ(folder_.sh("ls stream_air; ls -d stream_* | wc -l"),
            "2026-06-01.csv.gz\n2026-06-02.csv.gz\nundated.csv.gz\n2\n");
  const std::string day =
      "time,name,t,note,ok\r\n"
      "2026-06-02T00:00:00.000001Z,north,21.5,\"a \"\"b\"\", c\",1\r\n"
      "2026-06-02T00:00:01.000000Z,north,2.5,,\r\n";
  EXPECT_EQ(folder_.sh("zcat stream_air/2026-06-02.csv.gz"), day);
  EXPECT_EQ(exported("--from 2026-06-02 --compression gzip 2>../notes | zcat; cat ../notes"),
            day + "Note: Only the format `line` keeps the type of ok. [approximate]\n");

  ASSERT_TRUE(agent_->say("air wind=7i 1780358402000000\n"));
  EXPECT_SOON(folder_.sh("zcat stream_air/2026-06-02_2.csv.gz"),
              "time,name,t,note,ok,wind\r\n2026-06-02T00:00:02.000000Z,north,,,,7\r\n");
  for (const char* change : {"CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER)",
                             "INSERT INTO stock VALUES('fuse', 3)"})
    ASSERT_EQ(gateway_->dunlin({"sql", change}).code, 0);
  EXPECT_SOON(folder_.sh("zcat table_stock.csv.gz"), "item,amount\r\nfuse,3\r\n");
  ASSERT_EQ(gateway_->dunlin({"sql", "DROP TABLE stock"}).code, 0);
  EXPECT_SOON(folder_.sh("find . -name 'table_stock*'"), "");
}

TEST_F(FilesSink, DoesNotWaitForItsIntervalAfterAFullBatch) {
  constexpr int kEach = 60'000;  // more than a batch
  std::ofstream(folder_.path) << "This file blocks the sink until both devices have delivered.";
  start_fleet("type = \"files\"\ninterval = \"1h\"\nfolder = \"" + folder_.path + "\"\n");
  Member& south = fleet_->add_agent("south");
  DUNLIN_ASSERT_OK(fleet_->start());
  count(0, kEach);
  count(0, kEach, &south);
  EXPECT_SOON(gateway_->dunlin({"sql", "SELECT count(*) AS n FROM air", "--format", "csv"}).text,
              "n\r\n120000\r\n");
  std::filesystem::remove(folder_.path);
  EXPECT_TRUE(await_metric("readings_total", 2 * kEach));
}

TEST_F(FilesSink, WritesLineProtocolWithZstdIntoItsOwnFolder) {
  start_fleet("type = \"files\"\ninterval = \"50ms\"\nformat = \"line\"\ncompression = \"zstd\"\n");
  const std::string first = "air,name=north n=1i,ok=true 1780272000000000000\n",
                    second = "air,name=north note=\"x\" 1780272001000000000\n";
  ASSERT_TRUE(agent_->say("air n=1i,ok=true 1780272000000000\n"));
  ASSERT_TRUE(await_metric("readings_total", 1));
  ASSERT_TRUE(agent_->say("air note=\"x\" 1780272001000000\n"));
  std::filesystem::create_directory(folder_.path);
  EXPECT_SOON(folder_.sh("zstdcat " + gateway_->data_dir() +
                         "/sinks/store/files/stream_air/2026-06-01.lp.zst"),
              first + second);
  EXPECT_EQ(exported("--format line --compression zstd | zstdcat"), first + second);
}

TEST_F(FilesSink, WritesTagsAsExportDoes) {
  start_fleet(folder_.sink_keys() + "[[sink]]\nname = \"lines\"\ntype = \"files\"\n" +
              "interval = \"50ms\"\nformat = \"line\"\nfolder = \"" + folder_.path + "/lines\"\n");
  ASSERT_TRUE(agent_->say("air,room=a\\ b,name=x,device=d n=1i 1780272000000000\n"));
  EXPECT_SOON(folder_.sh("zcat stream_air/* | wc -l"), "2\n");
  EXPECT_SOON(folder_.sh("zcat lines/stream_air/* | wc -l"), "1\n");
  Member& south = fleet_->add_agent("south");
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(south.say("air room=\"text\",n=2i 1780272001000000\n"));
  const std::string csv =
      "time,device_name,device,name,room,n\r\n"
      "2026-06-01T00:00:00.000000Z,north,d,x,a b,1\r\n"
      "2026-06-01T00:00:01.000000Z,south,,,text,2\r\n";
  EXPECT_SOON(folder_.sh("zcat stream_air/*"), csv);
  EXPECT_EQ(exported(""), csv);
  EXPECT_SOON(folder_.sh("zcat lines/stream_air/*"),
              "air,device_name=north,device=d,name=x,room=a\\ b n=1i 1780272000000000000\n"
              "air,device_name=south room=\"text\",n=2i 1780272001000000000\n");
}

TEST_F(FilesSink, WritesFieldsBeyondTheColumnsOfTheStream) {
  start_fleet(folder_.sink_keys());
  for (int i = 0; i < 7; ++i) fleet_->add_agent("device-" + std::to_string(i));
  DUNLIN_ASSERT_OK(fleet_->start());
  // Eight devices have 250 fields each. In the second round the gateway knows all of them.
  for (std::size_t turn = 0; turn < 16; ++turn) {
    nlohmann::json columns = {"time"}, row = {1780272000000000 + turn};
    for (std::size_t i = 0; i < 250; ++i) {
      columns.push_back("f" + std::to_string(turn % 8 * 250 + i));
      row.push_back(777);
    }
    agent_ = fleet_->agents()[turn % 8].get();
    post({{"stream", "air"}, {"columns", columns}, {"rows", {row}}});
    if (turn == 7) {
      ASSERT_TRUE(await_metric("readings_total", 8));
    }
  }
  EXPECT_SOON(folder_.sh("zcat stream_air/* | grep -v ^time | grep -o ,777 | wc -l"), "4000\n");
}

TEST_F(FilesSink, UndoesAWriteThatAKillInterrupted) {
  start_fleet(folder_.sink_keys());
  count(0, 10);
  ASSERT_TRUE(await_metric("readings_total", 10));
  // A file lease on cursors.new blocks the gateway when it opens that file, just before it commits.
  ::signal(SIGIO, SIG_IGN);
  FileDescriptor leased(::open((folder_.path + "/.dunlin/cursors.new").c_str(),
                               O_RDONLY | O_CREAT | O_CLOEXEC, 0644));
  ASSERT_EQ(::fcntl(leased.get(), F_SETLEASE, F_RDLCK), 0);
  count(10, 20);
  ASSERT_TRUE(eventually([&] { return ::fcntl(leased.get(), F_GETLEASE) == F_UNLCK; }));
  gateway_->kill();
  leased.reset();
  ASSERT_GT(folder_.numbers()->size(), 10U);
  // Cut off the last bytes, as if they had not reached the file before the kill.
  ASSERT_EQ(folder_.sh("truncate -s -3 $(ls stream_air/* | tail -n 1)"), "");
  DUNLIN_ASSERT_OK(gateway_->start());
  ASSERT_TRUE(await_metric("readings_total", 10));
  EXPECT_EQ(await_numbers(folder_, 20), "");
}

TEST_F(FilesSink, StaysReadableOnAFullDiskAndGoesOnAfterwards) {
  DUNLIN_SMALL_DISK(disk, folder_.path, 256 * 1024);
  start_fleet(folder_.sink_keys());
  count(0, 10);
  ASSERT_TRUE(await_metric("readings_total", 10));
  // Fill the disk, and then free one page at a time. Each time, the write fails at a later step.
  disk.fill();
  count(10, 3000);
  for (int page = 0; page < 3; ++page) {
    ASSERT_TRUE(await_metric("failures_total", sink_metric(*gateway_, "failures_total") + 1));
    EXPECT_EQ(folder_.sh("flock .dunlin/lock gzip -t stream_air/* && truncate -s -4096 ballast"),
              "");
  }
  EXPECT_TRUE(await_log("No space left"));
  disk.empty();
  EXPECT_EQ(await_numbers(folder_, 3000), "");
}

}  // namespace
}  // namespace dunlin::test
