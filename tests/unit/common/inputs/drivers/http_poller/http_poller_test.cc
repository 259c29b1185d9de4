#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <atomic>

#include "common/http/poller_mark.h"
#include "common/http/server.h"
#include "common/http/tls.h"
#include "common/inputs/drivers/http_poller/http_get.h"
#include "common/security/private_file.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_sink.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;

// A device that gives each request the bytes that a function returns, and then closes.
class PolledDevice {
 public:
  using Respond = std::function<std::string(const std::string& request)>;
  explicit PolledDevice(Respond respond) : listener_(::socket(AF_INET, SOCK_STREAM, 0)) {
    sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof address;
    auto* const any = reinterpret_cast<sockaddr*>(&address);
    EXPECT_TRUE(::bind(listener_.get(), any, size) == 0 && ::listen(listener_.get(), 4) == 0 &&
                ::getsockname(listener_.get(), any, &size) == 0);
    url_ = "http://127.0.0.1:" + std::to_string(ntohs(address.sin_port));
    if (respond) thread_ = std::jthread([=, this](std::stop_token stop) { serve(respond, stop); });
  }
  const std::string& url() const { return url_; }

 private:
  void serve(const Respond& respond, const std::stop_token& stop) const {
    const Waiter waiter(stop);
    while (waiter.ready(listener_.get(), POLLIN, Waiter::Deadline::max())) {
      const FileDescriptor client(::accept(listener_.get(), nullptr, nullptr));
      std::string request;
      for (char c = 0; !request.ends_with("\r\n\r\n") && ::read(client.get(), &c, 1) == 1;)
        request += c;
      const std::string answer = respond(request);
      ::send(client.get(), answer.data(), answer.size(), MSG_NOSIGNAL);
    }
  }

  const FileDescriptor listener_;
  std::string url_;
  std::jthread thread_;
};

class HttpPollerTest : public testing::Test {
 protected:
  static constexpr char kOk[] = "HTTP/1.0 200 OK\r\n\r\n";

  static std::unique_ptr<Input> input(const std::string& url, const std::string& keys) {
    auto made = test::make_input("type = 'http_poller'\ninterval = '5ms'\nstream = 's'\nurl = '" +
                                 url + "'\n" + keys);
    EXPECT_THAT(made.errors, testing::IsEmpty());
    return std::move(made.input);
  }
  // Returns the values of the first reading, or the error that ends the input.
  static std::string poll(const std::string& url, const std::string& keys = "") {
    test::FakeSink sink;
    std::stop_source stop;
    sink.set_refuse([&](const StreamSchema&) {
      stop.request_stop();
      return Result<void>();
    });
    const Result<void> ran = input(url, keys)->run(sink, stop.get_token());
    return ran.ok() ? sink.lines().at(0).substr(19) : ran.error().context;
  }
  static std::string poll_bytes(const std::string& answer) {
    return poll(PolledDevice([&](const std::string&) { return answer; }).url(),
                "format = 'number'");
  }
};

TEST_F(HttpPollerTest, TakesOnlyWholeAnswers) {
  const std::string ok = "HTTP/1.1 200 OK\r\n", chunked = ok + "Transfer-Encoding: chunked\r\n\r\n";
  EXPECT_EQ(poll_bytes(ok + "\r\n1500"), "value=1500");
  EXPECT_EQ(poll_bytes(ok + "Content-Length: 4 \r\n\r\n15001"), "value=1500");
  EXPECT_EQ(poll_bytes(chunked + "2\r\n15\r\n2\r\n00\r\n0\r\n\r\n"), "value=1500");
  EXPECT_THAT(poll_bytes(ok + "Content-Length: 4\r\n\r\n15"), HasSubstr("cut off"));
  EXPECT_THAT(poll_bytes(chunked + "2\r\n15\r\n"), HasSubstr("cut off"));
  EXPECT_THAT(poll_bytes(ok + "\r\n" + std::string(300'000, '1')), HasSubstr("longer than"));
  EXPECT_THAT(poll_bytes("SSH-2.0\r\n"), HasSubstr("does not answer with HTTP"));
  EXPECT_THAT(poll_bytes("HTTP/1.1 302 Found\r\nLocation: /a\r\n\r\n1"), HasSubstr("no redirect"));
  EXPECT_THAT(poll(PolledDevice({}).url(), "timeout = '50ms'"), HasSubstr("within the `timeout`"));
}

TEST_F(HttpPollerTest, LogsInAsTheServerAsks) {
  const PolledDevice device([](const std::string& request) -> std::string {
    const auto has = [&](const char* text) { return request.find(text) != request.npos; };
    if (has("GET /digest ")) {
      if (has("Basic")) ADD_FAILURE() << "the password was exposed";
      if (has(" realm=\"r\", nonce=\"n\", uri=\"/digest\"")) return kOk + std::string("{\"d\":1}");
      return "HTTP/1.1 401 No\r\nWWW-Authenticate: Digest realm=\"r\", nonce=\"n\"\r\n\r\n";
    }
    if (has("Authorization: Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==\r\n") ||
        has("Authorization: Bearer token\r\n") || (has("?key=a%26b ") && !has("Authorization")))
      return kOk + std::string("{\"in\":1}");
    return "HTTP/1.1 401 No\r\n\r\n";
  });
  const std::string login = "username = 'Aladdin'\npassword = 'open sesame'";
  const test::TempDir folder;
  EXPECT_EQ(poll(device.url(), login), "in=1");
  EXPECT_EQ(poll(device.url() + "/digest", login), "d=1");
  EXPECT_EQ(poll(device.url(), "password_file = '" + folder.write("p", "token\n") + "'"), "in=1");
  EXPECT_EQ(poll(device.url() + "/?key={password}", "password = 'a&b'"), "in=1");
  EXPECT_THAT(poll(device.url() + "/?key={password}", "password = 'hunter2'"),
              testing::AllOf(HasSubstr("401"), Not(HasSubstr("hunter2"))));
}

// The examples of RFC 7616, section 3.9.1.
TEST(HttpLogin, AnswersTheDigestChallengesOfTheStandard) {
  for (const auto& [algorithm, response] :
       {std::pair("MD5", "8ca523f5e9506fed4657c9700eebdbec"),
        {"SHA-256", "753927fa0e85d155564e2e272a28d1802ca10daf4496794697cf8db5856cb6c1"}}) {
    const std::string challenge =
        R"(Digest realm="http-auth@example.org", qop="auth, auth-int", algorithm=)" +
        std::string(algorithm) + R"(, nonce="7ypf/xlj9XXwfDPEoM4URrv/xwf94BcCAzFZH4GiTo0v")";
    const HttpLogin login{"Mufasa", "Circle of Life"};
    EXPECT_THAT(
        *login.digest(challenge, "/dir/index.html", "f2/wE4q74E6zIJEtWaHKaf5wv/H5QzzpXusqGemxURZJ"),
        HasSubstr(response));
  }
}

TEST_F(HttpPollerTest, NeverReachesOurOwnServers) {
  http::Server server;
  server.route("GET", "/*",
               [](const http::Request&) { return http::Response{.body = "{\"a\":1}"}; });
  const std::string url = "http://localhost:" + std::to_string(*server.start("127.0.0.1:0"));
  // The second path tries to end the head of the request before the mark.
  for (const char* const path : {"", "path = \"/ HTTP/1.0\\r\\n\\r\\n\""})
    EXPECT_THAT(poll(url, path), HasSubstr(http::kPollerRefusal));
}

TEST_F(HttpPollerTest, TrustsAnUnknownCertificateOnlyByItsFingerprint) {
  const test::TempDir folder;
  const auto files =
      http::self_signed_files(folder.path(), {"localhost"}, security::write_private_file);
  http::Server server({.tls = http::TlsContext::load(*files).value()});
  const std::string url = "https://localhost:" + std::to_string(*server.start("127.0.0.1:0"));
  const std::string refusal = poll(url);
  ASSERT_THAT(refusal, HasSubstr("is not trusted"));
  // Only a server that has read the request can answer this.
  EXPECT_THAT(poll(url, refusal.substr(refusal.find("fingerprint"))),
              HasSubstr(http::kPollerRefusal));
  EXPECT_THAT(poll(url, "fingerprint = '" + std::string(64, 'a') + "'"), HasSubstr("has changed"));
}

TEST_F(HttpPollerTest, OutlastsAMissedPoll) {
  std::atomic<int> polls = 0;
  const PolledDevice device([&](const std::string&) -> std::string {
    if (++polls == 2) return "";
    return kOk + std::string(polls < 5 ? R"({"t":1699999990,"a":1})" : R"({"t":1699999995,"a":1})");
  });
  test::FakeSink sink;
  test::InputRun run(sink, input(device.url(), "time = 't'"));
  ASSERT_TRUE(test::eventually([&] { return polls > 7; }));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_EQ(sink.lines().front(), "s 1699999990000000 a=1");
  EXPECT_EQ(sink.lines().back(), "s 1699999995000000 a=1");
  EXPECT_EQ(sink.reports().size(), 1u);
}

TEST_F(HttpPollerTest, GivesEachPriceItsOwnTime) {
  std::atomic<int> polls = 0;
  const PolledDevice device([&](const std::string&) {
    ++polls;
    return kOk + std::string(R"([{"t":1710000000,"a":3}, {"t":1700000000,"a":1},)") +
           R"({"t":1700200000,"a":2}])";
  });
  test::FakeSink sink;
  test::InputRun run(sink, input(device.url(), "time = 't'"));
  ASSERT_TRUE(test::eventually([&] { return polls > 3; }));
  EXPECT_TRUE(run.stop().ok());
  const std::vector<std::string> lines = sink.lines();
  EXPECT_THAT(std::set(lines.begin(), lines.end()),
              ElementsAre("s 1700000000000000 a=1", "s 1700200000000000 a=2"));
  EXPECT_THAT(sink.reports().at(0).error.context, HasSubstr("over 90 days ahead"));
}

TEST_F(HttpPollerTest, APresetNeedsOnlyTheAddress) {
  const PolledDevice device([](const std::string& request) -> std::string {
    if (!request.starts_with("GET /cm?cmnd=Status%2010 ")) return "HTTP/1.1 404 No\r\n\r\n";
    return kOk +
           std::string(R"({"StatusSNS":{"Time":"2026-06-01T14:00:00","ENERGY":{"Power":56}}})");
  });
  EXPECT_EQ(poll(device.url(), "preset = 'tasmota_http'\nid = 'washer'"),
            "sensor='washer' power=56");
}

TEST_F(HttpPollerTest, KeysAreChecked) {
  for (const std::string keys :
       {"url = 'http://me:hunter2@a/'", "url = 'http://a/cm?user=me&Password=hunter2'",
        "url = 'file:///etc/passwd'", "url = 'http://a b/'", "url = 'http://a'\npath = 'b'",
        "url = 'http://a'\npassword = \"hunter2\\r\\nA: b\"",
        "url = 'https://a'\nfingerprint = 'a'"})
    EXPECT_THAT(test::make_input("type = 'http_poller'\n" + keys).errors,
                ElementsAre(Not(HasSubstr("hunter2"))))
        << keys;
}

}  // namespace
}  // namespace dunlin::inputs
