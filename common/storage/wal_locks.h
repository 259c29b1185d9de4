#pragma once

#include <sqlite3.h>

namespace dunlin::storage {

// Keeps a connection from resetting the WAL while another one, in any process, runs a checkpoint.
//
// Up to SQLite 3.51.2, such a checkpoint can take the old WAL's length for its progress in the new
// one. Later checkpoints then skip committed pages (https://sqlite.org/wal.html#walresetbug).
// SQLite resets the WAL only while it holds the read locks 1 to 4, and appends instead if they are
// busy. So this class grants them only together with the checkpoint lock. No writer waits for it.
//
// Our VFS has one object for each connection's database file.
class WalLocks {
 public:
  // Stands in for xShmLock() of `file`.
  int change(sqlite3_file* file, int first, int count, int flags) {
    const auto inner = file->pMethods->xShmLock;
    if ((flags & SQLITE_SHM_EXCLUSIVE) == 0) return inner(file, first, count, flags);
    const bool locks = (flags & SQLITE_SHM_LOCK) != 0;
    const bool guarded = first == kFirstReader && count == kReaders && !checkpoints_;
    if (guarded && locks) {
      if (const int code = inner(file, kCheckpoint, 1, flags); code != SQLITE_OK) return code;
    }
    const int code = inner(file, first, count, flags);
    const bool holds = locks && code == SQLITE_OK;
    if (guarded && !holds) inner(file, kCheckpoint, 1, SQLITE_SHM_UNLOCK | SQLITE_SHM_EXCLUSIVE);
    if (first <= kCheckpoint && kCheckpoint < first + count) checkpoints_ = holds;
    return code;
  }

 private:
  // These numbers are part of the file format (https://sqlite.org/walformat.html, "WAL Locks").
  static constexpr int kCheckpoint = 1, kFirstReader = 4, kReaders = 4;

  bool checkpoints_ = false;  // SQLite itself holds the checkpoint lock on this connection
};

}  // namespace dunlin::storage
