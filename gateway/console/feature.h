#pragma once

#include <string_view>

#include "common/feature/context.h"

namespace dunlin::api {

// A file of the web console (gateway/console). The build embeds these files in the program.
struct ConsoleFile {
  const char* path;
  const char* content_type;
  ByteView gzipped;
};

// Returns the file that a request asks for, or null. The files contain no data of the fleet.
const ConsoleFile* console_file(const http::Request& request);

// Serves the console. At `/`, clients that do not ask for HTML get the text `overview`.
void add_console(std::vector<feature::Route>& routes, const char* overview);

}  // namespace dunlin::api
