#pragma once

#include <optional>
#include <string>

#include "common/daemon/health.h"

namespace dunlin::card {

// What a device knows about itself. An empty text means none.
struct Facts {
  std::string fleet, name;               // from its certificate
  std::string waiting;                   // why a copy of a card is not admitted yet
  std::optional<daemon::Health> health;  // nothing if the agent does not answer
  bool has_token = false;
  bool has_static_address = false;
  std::string join_error;   // join_failure_text() of the latest attempt to join, if that failed
  std::string routes;       // /proc/net/route
  std::string wifi_config;  // the configuration of wpa_supplicant
  std::string wifi_event;   // its latest event about the connection; "" = there is no adapter
  std::string wifi_scan;    // its answer to SCAN_RESULTS
  std::string inputs;       // the agent's latest report of its inputs
  std::string problems;     // further lines, such as the mistakes in dunlin.txt
  std::string today;        // by the device's clock, as YYYY-MM-DD
  bool clock_set = true;
};

struct CardStatus {
  std::string text;      // printable lines, which stay the same while the causes do
  bool settled = false;  // the device is connected, or has nothing to try
};

// Returns the content of status.txt. Has no I/O.
CardStatus card_status(const Facts& facts);
// Returns the content that status.txt has if this device is connected, and has nothing to report.
std::string status_when_well(const Facts& facts);

// Returns the lines `reason=` and `cause=` for an error of server::enrol().
std::string join_failure_text(const Error& error);

}  // namespace dunlin::card
