#pragma once

namespace dunlin::simulation {

// Registers the simulated disks as SQLite's default VFS for the process. Idempotent. The WAL index
// uses process memory instead of shared memory.
void register_sqlite_vfs();

// Resets SQLite's random generator, which supplies the WAL salts. This makes a run's files
// independent of earlier runs in the same process.
void restart_sqlite_randomness();

}  // namespace dunlin::simulation
