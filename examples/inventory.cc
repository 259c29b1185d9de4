// An inventory shared by several vans. Each van can add and remove items, even while offline.
#include "examples/example.h"

int main(int argc, char** argv) {
  if (argc != 2 && argc != 4) return usage("example-inventory DATA_DIR [ITEM CHANGE]");
  const auto tables = dunlin::SharedTables::connect(argv[1]);
  if (argc == 4) {
    const auto written = tables->write(
        "INSERT INTO inventory VALUES(?1, ?2) ON CONFLICT DO UPDATE SET amount = amount + ?2",
        {argv[2], argv[3]});
    if (!written.ok()) return finish(written.error());
  }
  return finish(
      print_lines(tables->query("SELECT item || ': ' || amount FROM inventory ORDER BY item")));
}
