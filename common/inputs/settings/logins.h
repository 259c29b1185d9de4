#pragma once

#include "common/base/config/table.h"

namespace dunlin::inputs {

// Checks the `url` and `password` that settings give to an [[input]], and records errors in the
// table. Puts the decrypted password in place, with the node's key from `data_dir`. Call it before
// the driver reads the table.
void resolve_login(config::Table& table, const std::string& data_dir);

}  // namespace dunlin::inputs
