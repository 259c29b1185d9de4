#include "common/ingest/inputs/http/http.h"

#include <algorithm>
#include <fstream>

#include "common/base/host_port.h"
#include "common/base/sha256.h"
#include "common/base/text.h"
#include "common/ingest/inputs/intake.h"
#include "common/ingest/inputs/recent_messages.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

// Numbers weather stations in the order of their first uploads. Only the secret PASSKEY tells them
// apart, so a private file keeps its digests across restarts.
class StationNumbers {
 public:
  explicit StationNumbers(const std::string& listen)
      : file_name_("/stations-" + listen.substr(listen.rfind(':') + 1)) {}

  // Returns the tag `station` for all stations but the first.
  Result<Tags> tags_for(std::string_view form, InputSink& sink) {
    const std::size_t at = ("&" + std::string(form)).find("&PASSKEY=");
    if (at == form.npos) return Tags();
    const auto digest = sha256(as_bytes(form.substr(at, form.find('&', at) - at)));
    const std::string station = to_hex(digest);
    if (std::ranges::count(known_, station) == 0) DUNLIN_TRY(add(station, sink));
    const auto number = std::ranges::find(known_, station) - known_.begin() + 1;
    Tags tags;
    if (number > 1) tags.emplace_back("station", std::to_string(number));
    return tags;
  }

 private:
  static constexpr std::size_t kStationsMax = 64;

  Result<void> add(const std::string& station, InputSink& sink) {
    DUNLIN_ASSIGN(const InputSink::Home home, sink.home());
    const std::string path = home.folder + file_name_;
    if (known_.empty() && !home.folder.empty()) {
      std::ifstream file(path);
      for (std::string line; std::getline(file, line);) known_.push_back(line);
      if (std::ranges::count(known_, station) > 0) return {};
    }
    if (known_.size() >= kStationsMax)
      return {Errc::too_large, "64 stations have used this port; give further ones another"};
    std::string lines;
    for (const std::string& each : known_) lines += each + "\n";
    if (!home.folder.empty() && !home.trial)
      DUNLIN_TRY(security::write_private_file(path, lines + station + "\n"));
    known_.push_back(station);
    return {};
  }

  const std::string file_name_;
  std::vector<std::string> known_;
};

class HttpInput final : public Input {
 public:
  HttpInput(http::SensorPort port, InputFormat format)
      : port_(std::move(port)), format_(std::move(format)), stations_(port_.listen) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    if (open_http_port == nullptr) return {Errc::unsupported, "this program has no HTTP server"};
    SelfDefiningStreams streams;
    http::SensorPort port = port_;
    port.take = [&](const std::string& sender, std::string_view message) {
      return take(sender, message, streams, sink);
    };
    port.refused = [&](const std::string& why) {
      sink.report(port_.listen, {Errc::malformed, why});
    };
    const Result<std::shared_ptr<void>> server = open_http_port(port);
    if (!server.ok()) {
      DUNLIN_ASSIGN(const InputSink::Home home, sink.home());
      if (home.trial && server.error().reason == http::kAddressInUse)
        return {Errc::exists, server.error().context};
      return server.error();
    }
    while (wait_for(stop, std::chrono::hours(24))) {
    }
    return {};
  }

  Result<void> take_sample(const Sample& sample, InputSink& sink) override {
    if (!sample.topic.empty()) return {Errc::invalid_argument, "only MQTT has topics"};
    DUNLIN_ASSIGN(const Tags tags, stations_.tags_for(sample.message, sink));
    SelfDefiningStreams streams;
    DUNLIN_TRY(
        Intake(format_, "message", streams, sink).take_message(sample.message, sink.now(), tags));
    return streams.flush(sink);
  }

 private:
  Result<void> take(const std::string& sender, std::string_view message,
                    SelfDefiningStreams& streams, InputSink& sink) {
    const Result<Tags> tags = stations_.tags_for(message, sink);
    if (!tags.ok()) {
      sink.report("a request from " + sender, tags.error());
      return tags.error();
    }
    Intake intake(format_, "a request from " + sender, streams, sink);
    const Stamp arrival = sink.now();
    intake.drop_unless([&](const Reading& timed) -> Result<bool> {
      return recent_.note({sender, message, arrival.time_us}, timed) !=
             RecentMessages::Kind::redelivered;
    });
    DUNLIN_TRY(intake.take_message(message, arrival, *tags));
    DUNLIN_TRY(streams.flush(sink));
    return intake.parsed();
  }

  const http::SensorPort port_;
  const InputFormat format_;
  RecentMessages recent_;
  StationNumbers stations_;
};

}  // namespace

Result<std::unique_ptr<Input>> make_http_input(config::Table& table) {
  http::SensorPort port{table.required_text("listen"), table.text("path"), {}};
  const HostPort address = HostPort::parse(port.listen).value_or(HostPort());
  if (!port.listen.empty() && (address.host.empty() || address.port.value_or(0) == 0))
    table.add_error("listen", "should be an address and port such as \"0.0.0.0:7390\"");
  if (!port.path.empty() &&
      (port.path[0] != '/' || port.path.find_first_of("?&= ") != port.path.npos))
    table.add_error("path", "should begin with a slash, and have no query");
  std::vector<std::string> allowed = table.text_or_texts("allow");
  if (!table.has("allow")) allowed = {"private", "127.0.0.0/8", "::1"};
  const Result<Networks> networks = Networks::parse(allowed);
  if (networks.ok()) port.allow = *networks;
  if (port.allow.empty())
    table.add_error("allow", networks.ok() ? "names no address" : networks.error().context);
  return {std::make_unique<HttpInput>(
      std::move(port),
      InputFormat::from(table, format_key(table), "http", DataFormat::Source::messages))};
}

}  // namespace dunlin::inputs
