#include "common/table/service/table_request.h"

#include <sys/socket.h>
#include <sys/time.h>

#include <cerrno>

#include "common/base/files.h"
#include "common/codec/cbor.h"
#include "common/node/local_socket.h"
#include "common/storage/row_values.h"

namespace dunlin::table {

namespace {

// The client waits longer than the node's own time limit for a write, so that it learns the result.
constexpr timeval kAnswerTimeout{30, 0};
constexpr const char* kTooLong = "the request is longer than 128 KiB; split it";

struct WriteValue {
  CborWriter& writer;
  void operator()(std::monostate) const { writer.null(); }
  void operator()(std::int64_t value) const { writer.integer(value); }
  void operator()(double value) const { writer.real(value); }
  void operator()(const std::string& value) const { writer.text(value); }
  void operator()(const Bytes& value) const { writer.bytes(value); }
};

Result<SqlValue> read_value(CborReader& reader) {
  switch (reader.peek()) {
    case CborReader::Type::null:
      DUNLIN_TRY(reader.null());
      return SqlValue();
    case CborReader::Type::real: {
      DUNLIN_ASSIGN(const double value, reader.real());
      return SqlValue(value);
    }
    case CborReader::Type::text: {
      DUNLIN_ASSIGN(const std::string_view value, reader.text());
      return SqlValue(std::string(value));
    }
    case CborReader::Type::bytes: {
      DUNLIN_ASSIGN(const ByteView value, reader.bytes());
      return SqlValue(Bytes(value.begin(), value.end()));
    }
    default: {
      DUNLIN_ASSIGN(const std::int64_t value, reader.integer());
      return SqlValue(value);
    }
  }
}

}  // namespace

Bytes encode_values(const SqlValues& values) {
  Bytes cbor;
  CborWriter writer(cbor);
  writer.array(values.size());
  for (const SqlValue& value : values) std::visit(WriteValue{writer}, value);
  return cbor;
}

Result<SqlValues> decode_values(ByteView cbor) {
  CborReader reader(cbor);
  DUNLIN_ASSIGN(const std::uint64_t items, reader.array());
  SqlValues values;
  while (values.size() < items) {
    DUNLIN_ASSIGN(values.emplace_back(), read_value(reader));
  }
  DUNLIN_TRY(reader.finish());
  return values;
}

SqlValues message_of_write(const SharedTables::Written& written) {
  using storage::stored;
  SqlValues answer{"ok",
                   stored(written.rows),
                   stored(written.entry),
                   stored(written.epoch),
                   stored(written.track),
                   stored(written.returned.columns.size())};
  answer.insert(answer.end(), written.returned.columns.begin(), written.returned.columns.end());
  for (const SqlValues& row : written.returned.rows)
    answer.insert(answer.end(), row.begin(), row.end());
  return answer;
}

SharedTables::Written written_of(const SqlValues& answer) {
  const auto number = [&](std::size_t i) {
    return storage::loaded(item_of<std::int64_t>(answer, i));
  };
  SharedTables::Written written{static_cast<std::size_t>(number(0)), number(1), number(2),
                                number(3)};
  SqlResult& returned = written.returned;
  for (std::size_t i = 5; i < answer.size() && number(4) > 0; ++i) {
    if (returned.columns.size() < number(4)) {
      returned.columns.push_back(item_of<std::string>(answer, i));
      continue;
    }
    if (returned.rows.empty() || returned.rows.back().size() == number(4))
      returned.rows.emplace_back();
    returned.rows.back().push_back(answer[i]);
  }
  return written;
}

Result<void> send_values(const FileDescriptor& socket, const SqlValues& values) {
  const Bytes cbor = encode_values(values);
  if (cbor.size() > kTableMessageBytesMax) return {Errc::too_large, kTooLong};
  if (::send(socket.get(), cbor.data(), cbor.size(), MSG_NOSIGNAL) >= 0) return {};
  const Errc code = errno == EAGAIN ? Errc::backpressure : Errc::closed;
  return {code, "cannot send the request: " + last_os_error()};
}

Result<SqlValues> receive_values(const FileDescriptor& socket) {
  Bytes cbor(kTableMessageBytesMax);
  ssize_t size = 0;
  do {
    size = ::recv(socket.get(), cbor.data(), cbor.size(), MSG_TRUNC);
  } while (size < 0 && errno == EINTR);
  if (size <= 0)
    return {Errc::closed,
            "the program ended or hangs; a write in progress may or may not have happened"};
  if (static_cast<std::size_t>(size) > cbor.size()) return {Errc::too_large, kTooLong};
  return decode_values(ByteView(cbor).first(static_cast<std::size_t>(size)));
}

Result<SqlValues> ask_tables(const std::string& data_dir, const SqlValues& request,
                             FileDescriptor* kept) {
  Result<FileDescriptor> socket = node::LocalSocket::connect(data_dir, kTablesSocket);
  if (!socket.ok()) {
    return {socket.error().code, "this needs a running gateway, or an agent with [tables] (" +
                                     socket.error().context + ")"};
  }
  ::setsockopt(socket->get(), SOL_SOCKET, SO_RCVTIMEO, &kAnswerTimeout, sizeof kAnswerTimeout);
  DUNLIN_TRY(send_values(*socket, request));
  DUNLIN_ASSIGN(SqlValues answer, receive_values(*socket));
  if (item_of<std::string>(answer, 0) != "ok")
    return {static_cast<Errc>(item_of<std::int64_t>(answer, 1)), item_of<std::string>(answer, 2)};
  if (kept != nullptr) *kept = *std::move(socket);
  answer.erase(answer.begin());
  return answer;
}

}  // namespace dunlin::table
