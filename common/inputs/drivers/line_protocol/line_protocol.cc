#include "common/inputs/drivers/socket/socket.h"

namespace dunlin::inputs {

// type = "line_protocol" is short for the type "socket" with format = "line_protocol".
Result<std::unique_ptr<Input>> make_line_protocol_input(config::Table& table) {
  return make_socket_input(table, "line_protocol");
}

}  // namespace dunlin::inputs
