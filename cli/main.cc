#include "cli/commands/commands.h"

int main(int argc, char** argv) {
  return dunlin::cli::run_dunlin({argv + 1, argv + argc});
}
