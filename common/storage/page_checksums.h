#pragma once

#include <span>

#include "common/storage/sqlite.h"

// SQLite has no checksums, so a layer below it (a VFS) keeps one at the end of each page of a
// log.db. A statement that reads a damaged page fails with `corrupt`. Other databases pass through.
namespace dunlin::storage {

inline constexpr std::size_t kPageTrailerBytes = 16;

// Returns the name of the VFS, which wraps the default one. Connection::open() uses it. It also
// applies WalLocks to every database.
const char* checksum_vfs();
// Gives the pages of a database checksums. The database must have no pages yet.
void enable_page_checksums(Connection& db);
// Runs SQL that adds tables to a file with a pointer map. SQLite then reads the places of pages
// that it has moved away, also if it has never written them. So pages of zeros count as sound
// meanwhile.
Result<void> create_tables(Connection& db, const char* sql);
// Writes a compact copy of a database, which has checksums if the original has them.
Result<void> vacuum_into(Connection& db, const std::string& path);
// Commits a transaction of a database in WAL mode, and joins the writes of its frames. Returns
// `storage_full` unless the database file can also get the room for the new pages. Checkpoints then
// succeed even if another program fills the disk, so entries can still be deleted.
Result<void> commit_with_room(Connection& db, Transaction& transaction, std::int64_t page_bytes);

void write_page_checksum(std::span<std::uint8_t> page);
bool has_valid_checksum(ByteView page);

// Returns the number of the last damaged page that any connection has met since the last call, or
// 0.
std::uint32_t take_damaged_page();

}  // namespace dunlin::storage
