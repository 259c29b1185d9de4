#pragma once

#include "common/base/file_descriptor.h"
#include "dunlin/result.h"
#include "dunlin/tables.h"

namespace dunlin::table {

// The protocol of the Unix socket tables.sock. Each message is a CBOR array of SQL values
// (docs/internals/tables.md, "The local socket").

inline constexpr const char* kTablesSocket = "tables.sock";
inline constexpr std::size_t kTableMessageBytesMax = 128 * 1024;

Bytes encode_values(const SqlValues& values);
Result<SqlValues> decode_values(ByteView cbor);

Result<void> send_values(const FileDescriptor& socket, const SqlValues& values);
// Receives one message. Returns `closed` on disconnect or timeout.
Result<SqlValues> receive_values(const FileDescriptor& socket);

// Returns an item of a message, or T{} if the item is absent or has another type.
template <typename T>
T item_of(const SqlValues& message, std::size_t index) {
  const T* const item = index < message.size() ? std::get_if<T>(&message[index]) : nullptr;
  return item != nullptr ? *item : T{};
}

// Sends a request to the node that uses `data_dir`. Returns its reply without the leading "ok", or
// its error. Returns `closed` if the node is not running or has tables disabled. If `kept` is not
// null, it receives the open connection.
Result<SqlValues> ask_tables(const std::string& data_dir, const SqlValues& request,
                             FileDescriptor* kept = nullptr);

// Convert the outcome of a write to its answer, and back. written_of() takes what ask_tables()
// returns.
SqlValues message_of_write(const SharedTables::Written& written);
SharedTables::Written written_of(const SqlValues& answer);

}  // namespace dunlin::table
