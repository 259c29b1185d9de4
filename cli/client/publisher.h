#pragma once

#include "cli/client/client.h"
#include "cli/image/inspect.h"
#include "common/fleet/update/release.h"

namespace dunlin::cli {

// Makes a release of packages, an archive or an image, signs it as the operator, and uploads it to
// a gateway.
class Publisher {
 public:
  // Reads the operator's key from the fleet's folder.
  static Result<Publisher> open(const Target& gateway, const std::string& fleet_folder);

  // These functions name versions that devices may run now. The release gets patches from them.
  void add_base(image::ReleaseFiles files) { bases_.push_back(std::move(files)); }
  // Takes the hash of an earlier release's manifest. Ignores a release that the gateway has
  // deleted, or that another fleet signed.
  Result<void> add_earlier(const std::string& manifest);

  struct Published {
    std::string manifest;  // the manifest's SHA-256 in hex
    // The download for a device that needs all files, and for the nearest of the known versions.
    std::uint64_t whole_bytes = 0;
    std::optional<std::uint64_t> patch_bytes = {};
  };
  Result<Published> publish(const image::ReleaseFiles& files, bool downgrade);

 private:
  Publisher() = default;
  Result<update::Release::File> add_file(const std::string& name,
                                         const image::ReleaseFiles::File& content);
  Result<void> add_patch(update::Release::File& file, ByteView content, ByteView base);
  Result<update::Blob> upload(ByteView bytes);
  // Returns whether the gateway has the whole blob.
  Result<bool> holds(const update::Blob& blob);
  Result<Bytes> download(const update::Blob& blob);

  std::shared_ptr<NodeClient> gateway_;
  std::shared_ptr<Signer> key_;
  security::Certificate authority_, certificate_;
  std::vector<image::ReleaseFiles> bases_;
  std::vector<update::Release> earlier_;
};

}  // namespace dunlin::cli
