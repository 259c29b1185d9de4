// type = "http_poller": requests a URL at each interval, and parses the answer as one message.
// docs/reference/configuration.md describes the keys.
#include <algorithm>
#include <cctype>
#include <fstream>

#include "common/base/config/definition.h"
#include "common/base/text/text.h"
#include "common/http/poller_mark.h"
#include "common/inputs/cleaning/field_map.h"
#include "common/inputs/drivers/http_poller/http_get.h"
#include "common/inputs/intake.h"
#include "common/inputs/schedule.h"
#include "common/inputs/settings/presets.h"
#include "common/security/keys.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

// A device on Wi-Fi misses a request now and then. Only this many in a row make the input fail.
constexpr int kMissedPollsMax = 3;

bool fits_a_header(std::string_view text) {
  return std::ranges::none_of(text, [](unsigned char c) { return c < ' ' || c == 0x7f; });
}

std::string percent_encoded(std::string_view text) {
  std::string out;
  for (const char c : text) {
    const bool plain =
        std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '-' || c == '_' || c == '.';
    out += plain ? std::string(1, c) : "%" + to_hex(as_bytes(std::string_view(&c, 1)));
  }
  return out;
}

Error error_of_status(const client::Answer& answer) {
  const std::string status = "HTTP status " + std::to_string(answer.status);
  if (answer.body.find(http::kPollerRefusal) != std::string::npos)
    return {Errc::untrusted, http::kPollerRefusal};
  if (answer.status == 401 || answer.status == 403)
    return {Errc::untrusted, status + "; check `username` and `password`"};
  if (answer.status / 100 == 3)
    return {Errc::io, status + "; the input follows no redirect, so give it the final URL"};
  if (answer.status == 404) return {Errc::config, status + "; check the path of the URL"};
  return {Errc::io, status};
}

class HttpPoller final : public Input {
 public:
  struct Options {
    PolledUrl url;
    HttpLogin login;
    std::string password_file;
    Duration interval{}, timeout{};
    InputFormat format;
    bool is_named_by_host = false;  // in the tag `sensor`
  };
  explicit HttpPoller(Options options) : options_(std::move(options)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    DUNLIN_ASSIGN(const HttpLogin login, read_login());
    if (options_.is_named_by_host) DUNLIN_TRY(recall_first_host(sink));
    const Waiter waiter(stop);
    const std::string& place = options_.url.host;  // the query may have a token
    SelfDefiningStreams streams;
    uses_basic_ = false;
    int misses_left = 1;
    return run_every(options_.interval, stop, [&]() -> Result<void> {
      const Result<std::string> body = fetch(login, waiter);
      if (waiter.stopped()) return {};
      if (body.ok()) {
        misses_left = kMissedPollsMax;
        return take(*body, streams, sink);
      }
      if (--misses_left == 0) return {body.error().code, place + ": " + body.error().context};
      sink.report(place, body.error());
      return {};
    });
  }

  Result<void> take_sample(const Sample& sample, InputSink& sink) override {
    return parse_sample(options_.format, sample, sink);
  }

 private:
  Result<void> recall_first_host(InputSink& sink) {
    DUNLIN_ASSIGN(const InputSink::Home home, sink.home());
    host_file_ = home.memory.empty() ? "" : home.memory + ".host";
    if (std::ifstream file(host_file_); file >> first_host_) host_file_.clear();
    return {};
  }

  // Keeps the sensor's name when its address changes. The tag may go on with a channel.
  void name_by_first_host(Reading& reading) const {
    const std::string& host = options_.url.server.host;
    for (NamedValue& value : reading.values) {
      if (value.is_tag() && value.field.name == "sensor" && value.text.starts_with(host))
        value.text.replace(0, host.size(), first_host_);
    }
  }

  Result<HttpLogin> read_login() const {
    HttpLogin login = options_.login;
    if (options_.password_file.empty()) return login;
    std::ifstream file(options_.password_file);
    std::getline(file, login.password);
    if (login.password.ends_with('\r')) login.password.pop_back();
    if (!login.password.empty() && fits_a_header(login.password)) return login;
    return {Errc::io, options_.password_file + ": its first line is no password"};
  }

  // The first request has no login, because Basic would expose the password of a Digest server.
  Result<std::string> fetch(const HttpLogin& login, const Waiter& waiter) {
    const Waiter::Deadline deadline = Waiter::Deadline::clock::now() + options_.timeout;
    const auto get = [&](const std::string& authorization) {
      return http_get(options_.url, authorization, waiter, deadline);
    };
    if (const std::size_t at = options_.url.target.find(config::kPasswordPlaceholder);
        at != std::string::npos) {
      PolledUrl url = options_.url;
      url.target.replace(at, sizeof config::kPasswordPlaceholder - 1,
                         percent_encoded(login.password));
      DUNLIN_ASSIGN(client::Answer answer, http_get(url, "", waiter, deadline));
      if (answer.status / 100 != 2) return error_of_status(answer);
      return std::move(answer.body);
    }
    const bool is_token = login.username.empty() && !login.password.empty();
    DUNLIN_ASSIGN(client::Answer answer, get(is_token      ? "Bearer " + login.password
                                             : uses_basic_ ? login.basic()
                                                           : ""));
    const std::string challenge = answer.headers["www-authenticate"];
    if (!is_token && !login.password.empty() && (answer.status == 401 || answer.status == 403)) {
      const bool is_digest = lower(challenge).starts_with("digest ");
      const std::string nonce = std::to_string(security::random_u64());
      DUNLIN_ASSIGN(const std::string authorization,
                    is_digest ? login.digest(challenge, options_.url.target, nonce)
                              : Result<std::string>(login.basic()));
      DUNLIN_ASSIGN(answer, get(authorization));
      uses_basic_ = !is_digest && answer.status / 100 == 2;
    }
    if (answer.status / 100 != 2) return error_of_status(answer);
    return std::move(answer.body);
  }

  Result<void> take(std::string_view body, SelfDefiningStreams& streams, InputSink& sink) {
    Intake intake(options_.format, options_.url.host, streams, sink);
    if (!first_host_.empty())
      intake.amend_with([this](Reading& each) { name_by_first_host(each); });
    DUNLIN_TRY(intake.take_message(body, sink.now()));
    // The source keeps its list, so the input can wait for the zone.
    if (intake.had_local_list()) return Error{Errc::config, kZoneQuestion, kNeedsZone};
    if (!host_file_.empty() && intake.parsed().ok()) {
      const Result<void> saved =
          security::write_private_file(std::exchange(host_file_, ""), options_.url.server.host);
      if (!saved.ok()) sink.report(options_.url.host, saved.error());
    }
    return streams.flush(sink);
  }

  const Options options_;
  std::string first_host_;   // at which an earlier run has found the sensor
  std::string host_file_;    // is empty once it has a host
  bool uses_basic_ = false;  // the server has accepted a Basic login in this run
};

PolledUrl read_polled_url(config::Table& table) {
  std::string text = table.required_text("url");
  const std::string path = table.text("path", "/");
  if (!path.starts_with('/')) table.add_error("path", "should begin with a slash");
  Result<PolledUrl> url = PolledUrl::parse(text);
  if (url.ok() && url->target.size() <= 1)
    url = PolledUrl::parse((url->tls ? "https://" : "http://") + url->host + "/" +
                           path.substr(path.empty() ? 0 : 1));
  if (!url.ok() && !text.empty()) table.reject("url", url.error().context);
  PolledUrl out = url.ok() ? *url : PolledUrl();
  out.fingerprint = lower(table.text("fingerprint"));
  std::erase(out.fingerprint, ':');
  if (out.fingerprint.empty()) return out;
  if (out.fingerprint.size() != 64 || !from_hex(out.fingerprint).ok()) {
    table.reject("fingerprint", "should be a SHA-256 digest of 64 hexadecimal digits");
  } else if (url.ok() && !out.tls) {
    table.add_error("fingerprint", "has no effect with http://; use https://");
  }
  return out;
}

void read_poller_login(config::Table& table, HttpPoller::Options& options) {
  HttpLogin& login = options.login;
  login = {table.text("username"), table.text("password")};
  if (!fits_a_header(login.username) || login.username.find_first_of(":\"\\") != std::string::npos)
    table.add_error("username", "should have no colon, quote, backslash or control character");
  if (!fits_a_header(login.password))
    table.add_error("password", "should have no control character");
  const std::string file = table.path("password_file");
  if (file.empty()) return;
  options.password_file = security::find_private_file(file);
  if (table.has("password")) {
    table.add_error("password_file", "use either `password` or `password_file`, not both",
                    config::Mistake::Kind::excluded);
  } else if (!std::ifstream(options.password_file).good()) {
    table.add_error("password_file", "cannot be read");
  }
}

}  // namespace

Result<std::unique_ptr<Input>> make_http_poller_input(config::Table& table) {
  using namespace std::chrono_literals;
  HttpPoller::Options options;
  options.url = read_polled_url(table);
  read_poller_login(table, options);
  options.interval = interval_key(table, 10s);
  options.timeout = table.duration("timeout", 5s);
  if (options.timeout < 10ms || options.timeout > 60s)
    table.reject("timeout", "should be within 10ms to 60s");
  const std::string sensor = preset_sensor(table, options.url.server.host);
  options.is_named_by_host = !sensor.empty() && !table.has("id");
  options.format = InputFormat::from(table, format_key(table), "http_poller",
                                     DataFormat::Source::messages, sensor);
  return {std::make_unique<HttpPoller>(std::move(options))};
}

}  // namespace dunlin::inputs
