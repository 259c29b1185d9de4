#include "gateway/console/feature.h"

namespace dunlin::api {

namespace {

constexpr std::uint8_t kPage[] = {
#include "gateway/console/index.html.inc"
};
constexpr std::uint8_t kScript[] = {
#include "gateway/console/console.js.inc"
};
constexpr std::uint8_t kStyle[] = {
#include "gateway/console/console.css.inc"
};
constexpr std::uint8_t kIcon[] = {
#include "gateway/console/icon.svg.inc"
};

constexpr ConsoleFile kFiles[] = {{"/", "text/html; charset=utf-8", kPage},
                                  {"/console.js", "text/javascript; charset=utf-8", kScript},
                                  {"/console.css", "text/css; charset=utf-8", kStyle},
                                  {"/icon.svg", "image/svg+xml", kIcon}};

constexpr const char* kPolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self';"
    " base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

}  // namespace

const ConsoleFile* console_file(const http::Request& request) {
  if (request.path == "/" && request.header("accept").find("text/html") == std::string::npos)
    return nullptr;
  for (const ConsoleFile& file : kFiles) {
    if (request.path == file.path) return &file;
  }
  return nullptr;
}

void add_console(std::vector<feature::Route>& routes, const char* overview) {
  const auto serve = [overview](const http::Request& request) -> http::Response {
    const ConsoleFile* const file = console_file(request);
    if (file == nullptr) return {.content_type = "text/plain; charset=utf-8", .body = overview};
    return {.content_type = file->content_type,
            .body = std::string(as_text(file->gzipped)),
            .headers = {{"Content-Encoding", "gzip"},
                        {"Content-Security-Policy", kPolicy},
                        {"Cross-Origin-Opener-Policy", "same-origin"}}};
  };
  for (const ConsoleFile& file : kFiles)
    routes.push_back({"GET", file.path, feature::Permission::read, serve});
}

}  // namespace dunlin::api
