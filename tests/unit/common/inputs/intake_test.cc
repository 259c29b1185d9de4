// Every input that receives bytes accepts every format.
#include "common/inputs/intake.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <fstream>

#include "common/base/os/file_descriptor.h"
#include "common/inputs/drivers/stdin/stdin.h"
#include "dunlin/transport.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_sink.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs::every_format {
namespace {

// The settings of a format, and bytes that give the stream "air" the value 7 in the field "t".
struct Sample {
  std::string keys, bytes;
};
const std::map<std::string, Sample> kSamples = {
    {"csv", {"stream = 'air'\nheader = false\ncolumns = {column_2 = 't'}\n", "x;7\n"}},
    {"form", {"stream = 'air'\nignore = ['x']\n", "x=1&t=7\n"}},
    {"json", {"stream = 'air'\nignore = ['x']\n", "{\"x\": 1,\n\"t\": 7}\n"}},
    {"line_protocol", {"precision = 's'\n", "air t=7i 1700000000\n"}},
    {"number", {"stream = 'air'\nfield = 't:int64'\n", "7\n"}},
    {"regex", {"stream = 'air'\npattern = 'T: (?P<t>.+) C'\n", "ready\nT: 7 C\n"}},
    {"senml", {"", "[{\"bn\":\"air:\",\n\"n\":\"t\",\"v\":7}]\n"}}};

// A broker that sends one message to each subscriber.
class OneMessage final : public Transport {
 public:
  explicit OneMessage(std::string payload) : payload_(std::move(payload)) {}
  Result<void> start(TransportEvents& events, std::vector<Subscription>, Will) override {
    events.on_message("topic", as_bytes(payload_), false);
    return {};
  }
  void listen(std::vector<Subscription>) override {}
  Result<void> publish(const std::string&, ByteView, PublishOptions) override { return {}; }
  std::size_t unsent_bytes() override { return 0; }
  void stop(bool) override {}

 private:
  const std::string payload_;
};

class EveryFormat : public ::testing::TestWithParam<std::string> {
 protected:
  std::string keys() const { return "format = '" + GetParam() + "'\n" + sample_.keys; }
  // Runs an input, and calls `send` until a reading has arrived.
  void expect_reading(std::unique_ptr<Input> input, const std::function<void()>& send = [] {}) {
    test::FakeSink sink;
    test::InputRun run(sink, std::move(input));
    ASSERT_TRUE(test::eventually([&] {
      send();
      return sink.rows() > 0;
    }));
    (void)run.stop();
    EXPECT_EQ(sink.lines()[0], "air 1700000000000000 t=7");
  }
  std::unique_ptr<Input> input(const std::string& own_keys) const {
    test::MadeInput made = test::make_input(own_keys + "\n" + keys());
    EXPECT_THAT(made.errors, ::testing::IsEmpty());
    return std::move(made.input);
  }
  void write_to(int fd) const {
    EXPECT_EQ(::write(fd, sample_.bytes.data(), sample_.bytes.size()), std::ssize(sample_.bytes));
  }
  void send_to(int family, int type, const auto& address) const {
    const FileDescriptor client(::socket(family, type, 0));
    if (::connect(client.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0)
      write_to(client.get());
  }

  const Sample& sample_ = kSamples.at(GetParam());
  test::TempDir folder_;
  const std::string file_ = folder_.write("bytes", sample_.bytes);
};
INSTANTIATE_TEST_SUITE_P(Formats, EveryFormat, ::testing::ValuesIn(DataFormat::names()),
                         [](const auto& each) { return each.param; });

TEST_P(EveryFormat, File) {
  expect_reading(input("type = 'file'\nfile = '" + file_ + "'"));
}

TEST_P(EveryFormat, FollowedFile) {
  expect_reading(input("type = 'file'\nfollow = true\nfile = '" + file_ + "'"));
}

TEST_P(EveryFormat, Exec) {
  expect_reading(input("type = 'exec'\ncommand = ['cat', '" + file_ + "']"));
}

TEST_P(EveryFormat, Stdin) {
  EXPECT_NE(input("type = 'stdin'"), nullptr);
  auto document = config::Document::parse(keys(), "test.toml", {});
  const FileDescriptor file(::open(file_.c_str(), O_RDONLY));
  expect_reading(
      make_lines_input(InputFormat::from(document->root(), GetParam(), "in"), file.get(), "in"));
}

TEST_P(EveryFormat, Serial) {
  const FileDescriptor terminal(::posix_openpt(O_RDWR | O_NOCTTY));
  if (terminal.get() < 0 || ::unlockpt(terminal.get()) != 0) GTEST_SKIP() << "no pseudo-terminal";
  expect_reading(
      input("type = 'serial'\nport = '" + std::string(::ptsname(terminal.get())) + "'"), [&] {
        EXPECT_EQ(::write(terminal.get(), "\n", 1), 1);  // the input skips its first line
        write_to(terminal.get());
      });
}

TEST_P(EveryFormat, UnixSocket) {
  const std::string path = folder_.file("socket");
  sockaddr_un address{.sun_family = AF_UNIX};
  path.copy(address.sun_path, sizeof address.sun_path - 1);
  expect_reading(input("type = 'socket'\nsocket = '" + path + "'"),
                 [&] { send_to(AF_UNIX, SOCK_STREAM, address); });
}

TEST_P(EveryFormat, Udp) {
  sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  socklen_t size = sizeof address;
  FileDescriptor probe(::socket(AF_INET, SOCK_DGRAM, 0));  // finds a free port
  ASSERT_EQ(::bind(probe.get(), reinterpret_cast<sockaddr*>(&address), size), 0);
  ASSERT_EQ(::getsockname(probe.get(), reinterpret_cast<sockaddr*>(&address), &size), 0);
  probe.reset();
  expect_reading(input("type = 'socket'\nlisten = 'udp://127.0.0.1:" +
                       std::to_string(ntohs(address.sin_port)) + "'"),
                 [&] { send_to(AF_INET, SOCK_DGRAM, address); });
}

TEST_P(EveryFormat, Mqtt) {
  register_transport("onemessage", [bytes = sample_.bytes](TransportOptions) {
    return Result<std::unique_ptr<Transport>>(std::make_unique<OneMessage>(bytes));
  });
  expect_reading(input("type = 'mqtt'\nurl = 'onemessage://x'\ntopics = ['topic']"));
}

std::string in_utf16(std::u16string_view text) {
  std::string bytes = "\xff\xfe";
  for (const char16_t unit : text) bytes += {static_cast<char>(unit), static_cast<char>(unit >> 8)};
  return bytes;
}

class InputEncoding : public ::testing::Test {
 protected:
  std::unique_ptr<Input> input(const std::string& keys) const {
    test::MadeInput made = test::make_input(keys + "\nstream = 'air'\n");
    EXPECT_THAT(made.errors, ::testing::IsEmpty());
    return std::move(made.input);
  }
  std::string file_keys() const {
    return "type = 'file'\nformat = 'csv'\nfile = '" + folder_.file("bytes") + "'\n";
  }
  // Returns the values of each row.
  std::vector<std::string> rows() const {
    std::vector<std::string> all = sink_.lines();
    for (std::string& row : all) row.erase(0, row.find(' ', 4) + 1);
    return all;
  }
  void await_rows(std::size_t count) const {
    ASSERT_TRUE(test::eventually([&] { return sink_.rows() >= count; }));
  }

  test::TempDir folder_;
  test::FakeSink sink_;
};

TEST_F(InputEncoding, AFileWaitsForTheKeyAndThenGoesOn) {
  folder_.write("bytes", "n,note\n1,shut\n2,T\xfcr \x96 5 \x80\n3,shut\n");
  const Result<void> refused = input(file_keys())->run(sink_, {});
  ASSERT_FALSE(refused.ok());
  EXPECT_EQ(refused.error().code, Errc::config);
  EXPECT_THAT(refused.error().context, ::testing::ContainsRegex("bytes:3: .*encoding = "));
  EXPECT_THAT(rows(), ::testing::ElementsAre("n=1 note='shut'"));
  // The read position does not depend on the key.
  for (const std::string encoding : {"windows-1252", "iso-8859-1"}) {
    EXPECT_TRUE(input(file_keys() + "encoding = '" + encoding + "'")->run(sink_, {}).ok());
    EXPECT_THAT(rows(), ::testing::ElementsAre("n=1 note='shut'", "n=2 note='Tür – 5 €'",
                                               "n=3 note='shut'"));
  }
}

TEST_F(InputEncoding, AFileInUtf16MayGrowWithinACharacter) {
  // U+010A has the byte of a line feed.
  const std::string bytes = in_utf16(u"n,note\r\n1,€\r\n2,\u010a😀\r\n");
  folder_.write("bytes", bytes.substr(0, bytes.size() - 5));
  {
    const test::InputRun run(sink_, input(file_keys() + "follow = true"));
    await_rows(1);
  }
  std::ofstream(folder_.file("bytes"), std::ios::app) << bytes.substr(bytes.size() - 5);
  const test::InputRun run(sink_, input(file_keys() + "follow = true"));
  await_rows(2);
  EXPECT_THAT(rows(), ::testing::ElementsAre("n=1 note='€'", "n=2 note='\u010a😀'"));
  EXPECT_THAT(sink_.reports(), ::testing::IsEmpty());
}

TEST_F(InputEncoding, ALiveSourceLosesOnlyTheLineThatDoesNotFit) {
  const std::string file = folder_.write("bytes", "{\"s\":\"\x80\"}\n{\"s\":\"shut\"}\n");
  const std::string keys = "type = 'exec'\ninterval = '1h'\ncommand = ['cat', '" + file + "']\n";
  {
    const test::InputRun run(sink_, input(keys));
    await_rows(1);
  }
  ASSERT_THAT(sink_.reports(), ::testing::SizeIs(1));
  EXPECT_EQ(sink_.reports()[0].error.reason, kEncodingReason);
  const test::InputRun run(sink_, input(keys + "encoding = 'windows-1252'"));
  await_rows(3);
  EXPECT_THAT(rows(), ::testing::ElementsAre("s='shut'", "s='€'", "s='shut'"));
}

TEST_F(InputEncoding, AppliesToMessagesAndFormsButNotToPastedSamples) {
  const std::string http = "type = 'http'\nlisten = '127.0.0.1:1'\nencoding = 'windows-1252'\n";
  const std::string mqtt =
      "type = 'mqtt'\nurl = 'mqtt://127.0.0.1:1'\ntopics = ['a']\nencoding = 'windows-1252'";
  for (const std::string& keys : {http, mqtt}) {
    for (const std::string& message :
         {std::string("{\"s\":\"\x80\"}"), in_utf16(u"{\"s\":\"€\"}"), std::string(R"({"s":"€"})")})
      EXPECT_TRUE(input(keys)->take_sample({message, ""}, sink_).ok());
  }
  EXPECT_TRUE(input(http + "format = 'form'")->take_sample({"s=%80", ""}, sink_).ok());
  EXPECT_EQ(rows(), std::vector<std::string>(7, "s='€'"));
  EXPECT_THAT(test::make_input("type = 'stdin'\nencoding = 'ansi'").errors,
              ::testing::ElementsAre(::testing::HasSubstr("windows-1252")));
}

}  // namespace
}  // namespace dunlin::inputs::every_format
