#include "gateway/console/files.h"

namespace dunlin::gateway {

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

}  // namespace

std::span<const ConsoleFile> console_files() {
  return kFiles;
}

}  // namespace dunlin::gateway
