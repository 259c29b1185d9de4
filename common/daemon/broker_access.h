#pragma once

#include <stop_token>

#include "common/base/config/table.h"
#include "common/base/time/time.h"
#include "dunlin/transport.h"

namespace dunlin::daemon {

// Parses the connection settings of a [broker] section or an MQTT input: username, password_file,
// ca_file, cert_file, key_file and protocol. Absent keys leave `options` unchanged. Reports missing
// or unusable files as errors in `table`. Supports systemd credentials (security/private_file.h).
// Refuses a WebSocket unless the broker is the node's own, because all WebSockets of a process
// share one buffer in Paho.
void read_broker_access(config::Table& table, TransportOptions& options, bool of_node = false);

// Like Transport::publish(), but waits while the window of unacknowledged messages is full. That of
// mosquitto has only 20. Returns `timeout` if there is no room in time, or after `stop`.
Result<void> publish_blocking(Transport& transport, const std::string& topic, ByteView payload,
                              PublishOptions options, Duration timeout,
                              const std::stop_token& stop = {});

// Returns whether a text is a valid topic filter of MQTT.
bool is_subscription(std::string_view filter);
// Returns whether a subscription asks for a topic. A shared one begins with $share/GROUP/.
bool subscription_matches(std::string_view filter, std::string_view topic);

}  // namespace dunlin::daemon
