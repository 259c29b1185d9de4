#pragma once

#include <span>

#include "dunlin/bytes.h"

namespace dunlin::gateway {

// A file of the web console, which the build embeds in the program. It has no data of the fleet.
struct ConsoleFile {
  const char* path;
  const char* content_type;
  ByteView gzipped;
};

std::span<const ConsoleFile> console_files();

}  // namespace dunlin::gateway
