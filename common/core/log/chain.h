#pragma once

#include "common/base/sha256.h"
#include "common/core/log/log_id.h"

namespace dunlin {

// The hash chain of a log (protocol, "Entries, hashes, segments"):
//   hash(0) = SHA-256("dunlin/1 log" || log)      log as log_id_bytes()
//   hash(n) = SHA-256(hash(n-1) || SHA-256(canonical(entry n)))
// Entries are hashed separately, so the chain can be checked from their digests alone. That allows
// proving a fork, or erasing an entry's contents, without the contents of earlier entries.
Hash chain_start(const LogId& log);
Hash chain_next(const Hash& previous, const Hash& entry_digest);

// Returns the bytes that a node signs for a segment: the text "dunlin/1 head", the log id, the
// sequence number of the segment's last entry (8 bytes, big endian) and that entry's hash.
Bytes head_statement(const LogId& log, Seq last, const Hash& hash);

}  // namespace dunlin
