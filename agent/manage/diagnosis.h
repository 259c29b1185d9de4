#pragma once

#include "agent/manage/device.h"

namespace dunlin::agent {

// Describes the agent and its machine for the command `diagnose`: version, broker, storage, inputs,
// memory, network and the recent log. It copies no configuration file, because such a file may
// hold secrets.
std::string diagnosis_of(Device& device);

}  // namespace dunlin::agent
