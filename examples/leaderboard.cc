// A leader board that prints the best three players whenever a score changes anywhere in the fleet.
#include <unistd.h>

#include <mutex>

#include "examples/example.h"

void show(dunlin::SharedTables& tables) {
  static std::mutex mutex;
  const std::lock_guard lock(mutex);
  std::cout << "---" << std::endl;
  finish(print_lines(
      tables.query("SELECT printf('%s %d', player, best) FROM scores ORDER BY best DESC LIMIT 3")));
}

int main(int argc, char** argv) {
  if (argc != 2) return usage("example-leaderboard DATA_DIR");
  const auto tables = dunlin::SharedTables::connect(argv[1]);
  // Also print the board after an error event, because we may have missed a change of the scores.
  const auto following = tables->on_event([&](const dunlin::Event& event) {
    if (event.subject == "scores" || event.kind == dunlin::Event::Kind::error) show(*tables);
  });
  if (!following.ok()) return finish(following);
  show(*tables);
  while (true) ::pause();
}
