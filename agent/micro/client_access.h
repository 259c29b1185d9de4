#pragma once
// The functions that the folder client/ needs beyond dunlin_micro.h.

#include "dunlin_micro.h"

namespace dunlin::micro {

using Publish = decltype(dunlin_micro_port::publish);

// Returns the configuration of an open agent, else null.
const dunlin_micro_config* config_of(dunlin_micro* agent);

// Works like dunlin_micro_poll(), but publishes through this function instead of the port's.
uint32_t poll_agent(dunlin_micro* agent, Publish publish, void* context);

}  // namespace dunlin::micro
