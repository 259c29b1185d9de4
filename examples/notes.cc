// Notes that two people edit offline. If both change the same line, the note also shows the version
// that lost the conflict.
#include "examples/example.h"

dunlin::Result<void> show(dunlin::SharedTables& tables, const std::string& title) {
  DUNLIN_TRY(print_lines(tables.query(
      "SELECT printf('%d. %s', line, text) FROM notes WHERE title = ? ORDER BY line", {title})));
  return print_lines(tables.query(
      "SELECT printf('overwritten in line %d: %s', line, lost) FROM notes JOIN conflicts"
      " ON [table] = 'notes' AND row = title || ', ' || line WHERE title = ?",
      {title}));
}

int main(int argc, char** argv) {
  if (argc != 3 && argc != 5) return usage("example-notes DATA_DIR TITLE [LINE TEXT]");
  const auto tables = dunlin::SharedTables::connect(argv[1]);
  if (argc == 5) {
    const auto written =
        tables->write("REPLACE INTO notes VALUES(?, ?, ?)", {argv[2], argv[3], argv[4]});
    if (!written.ok()) return finish(written.error());
  }
  return finish(show(*tables, argv[2]));
}
