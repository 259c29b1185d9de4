#pragma once

#include <string>

#include "common/base/time/node_clock.h"

namespace dunlin::node {

// Runs one NodeClock on the kernel's clocks, for all nodes and inputs of this process. utc_now()
// follows it. Thread-safe.
//
// The environment variable DUNLIN_TRUST_CLOCK=1 stands in for NTP's confirmation.
namespace process_clock {

Moment now();
void tell(const GatewayTime& told);

// Identifies the boot that the provisional times of this process belong to.
struct Boot {
  std::string kernel_id;
  std::string key;              // processes with the same key give the same provisional times
  bool hardware_clock = false;  // the board has kept its time since the previous boot
};
// Lets the clock of the first node continue where the last process of this boot has left it. From
// then on, the clock keeps its state in the file `clock` of `data_dir`.
void open(const std::string& data_dir);
// Call it when a node starts, with the time at which its log ends.
Boot start(bool gateway, UtcMicros logged);
// Gives a command the time of the node in `data_dir`, which may differ from the system clock.
void follow(const std::string& data_dir);

}  // namespace process_clock
}  // namespace dunlin::node
