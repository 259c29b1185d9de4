// Logs each number of standard input as a temperature, and prints the latest one of each room.
// Usage: logger FOLDER KEY_FILE ROOM
#include <dunlin/database.h>

#include <fstream>
#include <iostream>

int fail(const dunlin::Error& error) {
  std::cerr << error.message() << '\n';
  return 1;
}

int main(int argc, char** argv) {
  std::string key;
  if (argc != 4 || !(std::ifstream(argv[2]) >> key)) return 2;
  const std::string room = argv[3];
  auto db = dunlin::Database::open({.data_dir = argv[1], .group = {.key = key}});
  if (!db) return fail(db.error());
  for (double measured = 0; std::cin >> measured;) {
    auto offset = db->get("offset/" + room);  // any peer may calibrate this sensor
    if (offset && *offset) measured += std::atof((*offset)->c_str());
    auto done = db->append("air", {{"temperature", measured}}, {{"room", room}});
    if (!done) return fail(done.error());
  }
  if (auto synced = db->sync(); !synced) return fail(synced.error());
  auto rooms =
      db->query("SELECT printf('%s: %g', room, temperature) FROM air('latest') ORDER BY 1");
  if (!rooms) return fail(rooms.error());
  for (const auto& row : rooms->rows) std::cout << std::get<std::string>(row[0]) << '\n';
}
