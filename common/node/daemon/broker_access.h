#pragma once

#include "common/base/config/table.h"
#include "dunlin/transport.h"

namespace dunlin::daemon {

// Parses the connection settings of a [broker] section or an MQTT input: username, password_file,
// ca_file, cert_file, key_file and protocol. Absent keys leave `options` unchanged. Reports missing
// or unusable files as errors in `table`. Supports systemd credentials (security/private_file.h).
void read_broker_access(config::Table& table, TransportOptions& options);

// Returns whether a text is a valid topic filter of MQTT.
bool is_subscription(std::string_view filter);
// Returns whether a subscription asks for a topic. A shared one begins with $share/GROUP/.
bool subscription_matches(std::string_view filter, std::string_view topic);

}  // namespace dunlin::daemon
