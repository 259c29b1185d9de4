#pragma once

#include <string>

#include "common/base/node_clock.h"

namespace dunlin::node {

// Runs one NodeClock on the kernel's clocks, for all nodes and inputs of this process. utc_now()
// follows it. Thread-safe.
//
// The environment variable DUNLIN_TRUST_CLOCK=1 stands in for NTP's confirmation.
namespace process_clock {

Moment now();
void tell(const TimeTold& told);

// Names the provisional times that this process gives.
struct Boot {
  std::string kernel_id;
  std::string key;  // processes with the same key give the same provisional times
};
// Lets the clock of the first node continue where the last process of this boot has left it. From
// then on, the clock keeps its state in the file `clock` of `data_dir`.
Boot open(const std::string& data_dir, bool gateway);

}  // namespace process_clock
}  // namespace dunlin::node
