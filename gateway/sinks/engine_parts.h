#pragma once

#include "gateway/remote_server.h"
#include "gateway/sinks/engine.h"

// Small functions that several engines share.
namespace dunlin::gateway {

// A reading counts as dated in the future if its time is more than this ahead of the gateway's
// clock.
inline constexpr UtcMicros kClockLeadMax = 300'000'000;

// Reads the key `settle`: the time after which the engine will not lose a write in a crash.
Duration read_settle(config::Table& table);

// Returns the error for an answer with a bad status. It quotes the beginning of the answer.
Error refusal_of(const std::string& system, const RemoteServer::Answer& answer);
// Returns the error for two gateways that copy different selections of readings to the same
// destination. `place` is the configuration key that names the destination, such as "database".
Error other_filter(const std::string& place);

// Appends a number with seven bits in each byte, as ClickHouse and Protocol Buffers write it.
void append_varint(std::string& out, std::uint64_t number);

// Reverses LogId::to_string(). Returns `malformed` for any other text.
Result<LogId> log_id_from(std::string_view text);
// Returns the entries of these logs; all entries if `logs` is empty.
Entries only_logs(Entries entries, const std::vector<LogId>& logs);

// Overwrites a small file in place, without waiting for the disk. A full disk does not prevent it,
// and a reader never finds the file empty. Does not truncate the file, so the tail of a longer old
// text remains.
Result<void> write_note(const std::string& path, std::string_view text);

}  // namespace dunlin::gateway
