#include "common/inputs/drivers/file/file.h"

namespace dunlin::inputs {

// type = "csv" is short for the type "file" with format = "csv".
Result<std::unique_ptr<Input>> make_csv_input(config::Table& table) {
  return make_file_input(table, "csv", "csv");
}

}  // namespace dunlin::inputs
