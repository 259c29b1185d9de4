#include "common/base/net/host_port.h"
#include "common/base/sha256.h"
#include "common/base/text/text.h"
#include "common/http/sensor_port.h"
#include "common/inputs/cleaning/recent_messages.h"
#include "common/inputs/intake.h"
#include "common/inputs/sources/senders.h"

namespace dunlin::inputs {

namespace {

// Only the secret PASSKEY tells weather stations apart. It follows from the 24 free bits of a MAC
// address, so a longer digest would reveal it.
Tags station_tags(std::string_view form) {
  const std::size_t at = ("&" + std::string(form)).find("&PASSKEY=");
  Tags tags;
  if (at == form.npos) return tags;
  const auto digest = sha256(as_bytes(form.substr(at, form.find_first_of("&\r\n", at) - at)));
  tags.emplace_back("station", to_hex(digest).substr(0, 4));
  return tags;
}

class HttpInput final : public Input {
 public:
  HttpInput(http::SensorPort port, InputFormat format)
      : port_(std::move(port)), format_(std::move(format)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    DUNLIN_ASSIGN(const InputSink::Home home, sink.home());
    Senders senders(home);
    SelfDefiningStreams streams;
    streams.refuse_long_texts();
    http::SensorPort port = port_;
    port.take = [&](const http::SensorPort::Sender& sender, std::string_view message) {
      return take(sender, message, senders, streams, sink);
    };
    port.refused = [&](const std::string& why) {
      sink.report(port_.listen, {Errc::malformed, why});
    };
    const Result<std::shared_ptr<void>> server = http::open_sensor_port(port);
    if (!server.ok()) {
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
    const Tags tags = station_tags(sample.message);
    SelfDefiningStreams streams;
    streams.refuse_long_texts();
    DUNLIN_TRY(Intake({for_sample(format_.data, sample), format_.stream}, "message", streams, sink)
                   .take_message(sample.message, sink.now(), tags));
    return streams.flush(sink);
  }

 private:
  Result<void> take(const http::SensorPort::Sender& sender, std::string_view message,
                    Senders& senders, SelfDefiningStreams& streams, InputSink& sink) {
    Intake intake(format_, "a request from " + sender.text, streams, sink);
    const Stamp arrival = sink.now();
    const std::string source = sender.address + sender.path;
    intake.drop_unless([&](const Reading& timed) -> Result<bool> {
      return recent_.note({source, message, arrival.time_us}, timed) !=
             RecentMessages::Kind::redelivered;
    });
    const auto add = [&] { return intake.take_message(message, arrival, station_tags(message)); };
    DUNLIN_TRY(senders.separate(streams, sender.address, arrival.time_us, add, sender.path));
    DUNLIN_TRY(streams.flush(sink));
    std::optional<Error> refusal = streams.take_refusal();
    if (!refusal) return intake.parsed().ok() ? intake.fitted() : intake.parsed();
    // The sender has the only copy of these readings, and may try again.
    recent_.forget({source, message});
    if (refusal->code == Errc::io) refusal->code = Errc::backpressure;  // the database reopens
    return *refusal;
  }

  const http::SensorPort port_;
  const InputFormat format_;
  RecentMessages recent_;
};

}  // namespace

Result<std::unique_ptr<Input>> make_http_input(config::Table& table) {
  http::SensorPort port{table.required_text("listen"), table.text("path"), {}};
  const HostPort address = HostPort::parse(port.listen).value_or(HostPort());
  if (!port.listen.empty() && (address.host.empty() || address.port.value_or(0) == 0))
    table.reject("listen", "should be an address and port such as \"0.0.0.0:7390\"");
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
