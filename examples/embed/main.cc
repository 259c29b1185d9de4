// Appends a reading to the database in ./data, and prints all readings.
#include <dunlin/database.h>

#include <iostream>

using namespace std::chrono_literals;

dunlin::Result<void> run() {
  DUNLIN_ASSIGN(auto database, dunlin::Database::open({.name = "probe", .data_dir = "data"}));
  const dunlin::StreamSchema air{"air", {{"temperature", dunlin::FieldType::float64, "Cel"}}};
  dunlin::Rows rows(air.fields.size());
  rows.begin_row(std::chrono::system_clock::now().time_since_epoch() / 1us);
  rows.add_real(21.5);
  DUNLIN_TRY(database->append(air, std::move(rows)));
  DUNLIN_TRY(database->flush(5s));
  DUNLIN_ASSIGN(auto result, database->query("SELECT device, temperature FROM air"));
  for (const auto& row : result.rows)
    std::cout << std::get<std::string>(row[0]) << ' ' << std::get<double>(row[1]) << '\n';
  return {};
}

int main() {
  const auto done = run();
  if (!done) std::cerr << done.error().message() << '\n';
  return done ? 0 : 1;
}
