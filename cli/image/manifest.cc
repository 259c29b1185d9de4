#include "cli/image/manifest.h"

#include <nlohmann/json.hpp>

#include "common/base/text/json.h"

namespace dunlin::image {

namespace {
constexpr int kFormat = 1;
}

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Manifest::Part, name, size, sha256)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Manifest::Content, package, version, licences)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Manifest, profile, architecture, boot, version, revision, kernel,
                                   security_updates, time, parts, contents)

// The suffix makes a Raspberry Pi that was flashed without U-Boot refuse the release.
std::string Manifest::target() const {
  return "image/" + profile + (boot == "raspberrypi" ? "/u-boot" : "");
}

std::string write_manifest(const Manifest& manifest) {
  nlohmann::json json = manifest;
  json["format"] = kFormat;
  return json.dump(1) + "\n";
}

Result<Manifest> read_manifest(const std::string& text) {
  try {
    const nlohmann::json json = parse_json(text);
    if (json.at("format") != kFormat)
      return {Errc::unsupported, "the manifest does not have format " + std::to_string(kFormat)};
    return json.get<Manifest>();
  } catch (const nlohmann::json::exception& error) {
    return {Errc::malformed, std::string("invalid manifest: ") + error.what()};
  }
}

}  // namespace dunlin::image
