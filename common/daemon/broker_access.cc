#include "common/daemon/broker_access.h"

#include <algorithm>
#include <fstream>
#include <thread>

#include "common/node/transport/mqtt/diagnosis.h"
#include "common/node/transport/mqtt/mqtt_transport.h"
#include "common/node/transport/topic_filter.h"
#include "common/security/private_file.h"

namespace dunlin::daemon {

void read_broker_access(config::Table& table, TransportOptions& options, bool of_node) {
  if (!of_node && (options.url.starts_with("ws://") || options.url.starts_with("wss://")))
    table.add_error("url",
                    "should begin with mqtt:// or mqtts://; only [broker] takes a WebSocket");
  options.username = table.text("username", options.username);
  const std::string password_file = table.path("password_file");
  if (!password_file.empty()) {
    options.password_file = security::find_private_file(password_file);
    if (!std::ifstream(options.password_file).good()) {
      table.add_error("password_file", "cannot be read");
    } else if (options.username.empty()) {
      table.add_error("password_file", "has no effect without `username`");
    }
  }
  const bool has_own = table.has("cert_file") || table.has("key_file");
  options.cert_file = security::find_private_file(table.path("cert_file", options.cert_file));
  options.key_file = security::find_private_file(table.path("key_file", options.key_file));
  if (has_own && (options.cert_file.empty() || options.key_file.empty())) {
    table.add_error("cert_file", "set both cert_file and key_file, or neither");
  } else if (has_own) {
    const Result<void> read = check_certificate(options.cert_file, options.key_file);
    if (!read.ok()) table.add_error("cert_file", read.error().context);
  }
  if (table.has("ca_file")) {
    options.ca_file = security::find_private_file(table.path("ca_file"));
    const Result<void> read = check_authorities(options.ca_file);
    if (!read.ok()) table.add_error("ca_file", read.error().context);
  }
  const auto is_plain = [](const std::string& url) {
    return url.starts_with("mqtt://") || url.starts_with("ws://");
  };
  for (const char* const key : {"ca_file", "cert_file"}) {
    if (is_plain(options.url) && std::ranges::all_of(options.more_urls, is_plain) && table.has(key))
      table.add_error(key, "has no effect with mqtt:// or ws://; use mqtts:// or wss://");
  }
  options.protocol = static_cast<int>(table.integer("protocol", 5, 4, 5));
  if (!table.has("protocol")) options.protocol = MqttTransport::kAnyProtocol;
}

Result<void> publish_blocking(Transport& transport, const std::string& topic, ByteView payload,
                              PublishOptions options, Duration timeout,
                              const std::stop_token& stop) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  while (true) {
    Result<void> sent = transport.publish(topic, payload, options);
    if (sent.ok() || sent.error().code != Errc::backpressure) return sent;
    if (stop.stop_requested() || std::chrono::steady_clock::now() >= deadline)
      return {Errc::timeout, "the broker does not acknowledge messages"};
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
}

bool is_subscription(std::string_view filter) {
  return is_valid_filter(filter);
}

bool subscription_matches(std::string_view filter, std::string_view topic) {
  constexpr std::string_view kShared = "$share/";
  if (filter.starts_with(kShared)) filter.remove_prefix(filter.find('/', kShared.size()) + 1);
  return topic_matches(filter, topic);
}

}  // namespace dunlin::daemon
