#include "agent/inputs/line_protocol/line_socket.h"
#include "agent/inputs/line_protocol/line_udp.h"

namespace dunlin::agent {

Result<std::unique_ptr<Input>> make_line_protocol_input(config::Table& table) {
  if (!table.has("listen")) return make_line_socket_input(table);
  if (table.has("socket")) table.add_error("listen", "use either `socket` or `listen`, not both");
  return make_line_udp_input(table);
}

}  // namespace dunlin::agent
