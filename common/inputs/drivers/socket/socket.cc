#include "common/inputs/drivers/socket/socket.h"

namespace dunlin::inputs {

Result<std::unique_ptr<Input>> make_socket_input(config::Table& table, const std::string& format) {
  const InputFormat parsed = InputFormat::from(table, format, "socket");
  if (!table.has("listen")) return make_unix_socket_input(table, parsed);
  if (table.has("socket"))
    table.add_error("listen", "use either `socket` or `listen`, not both",
                    config::Mistake::Kind::excluded);
  return make_udp_input(table, parsed);
}

Result<std::unique_ptr<Input>> make_socket_input(config::Table& table) {
  return make_socket_input(table, format_key(table));
}

}  // namespace dunlin::inputs
