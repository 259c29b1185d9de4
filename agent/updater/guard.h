#pragma once

#include "agent/updater/folder_slots.h"
#include "agent/updater/installer.h"

namespace dunlin::updater {

// Starts the agent of an unpacked archive while an update is unfinished.
//
// The guard is a program of the old version. It runs the new agent as a child process until the
// update is accepted, the child exits, or the trial times out. Then the guard replaces itself with
// the agent of the chosen slot, so a service manager sees one process throughout. Returns an exit
// code after a signal to stop, or if it cannot start any agent. `arguments` are those of the agent.
int guard(FolderSlots& slots, Installer& installer, std::vector<std::string> arguments);

}  // namespace dunlin::updater
