#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/base/sha256.h"
#include "common/security/certificate.h"

namespace dunlin::update {

inline constexpr std::size_t kManifestBytesMax = 256 * 1024;
inline constexpr std::uint64_t kFileBytesMax = 256 << 20;
// An installed release keeps its manifest under this name, beside its files.
inline constexpr char kManifestFile[] = "release";

// A blob is a file that gateways store and devices download. Its SHA-256 is its name.
struct Blob {
  Hash hash{};
  std::uint64_t size = 0;
  bool operator==(const Blob&) const = default;
};

// A release is the set of files of one slot. The operator signs its description, which is called
// the manifest (docs/internals/updates.md).
struct Release {
  struct Patch {
    Hash base{};  // SHA-256 of the earlier file to which the patch applies
    Blob blob;
    bool operator==(const Patch&) const = default;
  };
  struct File {
    std::string name;  // a relative path without ".."
    bool executable = false;
    std::uint64_t size = 0;
    Hash hash{};
    Blob whole = {};  // the compressed file, for devices that have none of the patches' bases
    std::vector<Patch> patches = {};
    bool operator==(const File&) const = default;
  };

  std::string target;  // "image/CLASS", "archive/ARCHITECTURE" or "package/ARCHITECTURE"
  std::string version;
  UtcMicros time = 0;      // when the operator signed the release
  bool downgrade = false;  // devices with a higher version may install this release
  std::vector<File> files = {};
  NodeId signer = {};  // set by open_release()
  bool operator==(const Release&) const = default;

  // Returns the blobs of all files.
  std::vector<Blob> blobs() const;
};

struct Certificates {
  ByteView authority, signer;  // both certificates as DER
};
// Encodes and signs a manifest. Returns `invalid_argument` or `too_large` for a release that no
// device would accept.
Result<Bytes> sign_release(const Release& release, Signer& key, Certificates certificates);
// Decodes a manifest, and checks that the operator of the fleet with this authority signed it.
// Errors: `malformed`, `truncated`, `too_large`, `unsupported`, `untrusted`, `bad_signature`.
Result<Release> open_release(ByteView manifest, const NodeId& authority);
// Decodes a manifest without checking its signature. Use it only for a manifest that was checked
// before, and to test the parser.
Result<Release> read_release(ByteView manifest);

// Describes the system that a device runs.
struct Running {
  std::string target, version;
  UtcMicros time = 0;  // when the running release was signed; 0 if it was installed by hand
};
// Returns `untrusted` if the release is for other devices (reason fleet::kOtherTarget), has a lower
// version (fleet::kLowerVersion), or was signed earlier.
Result<void> check_succeeds(const Release& release, const Running& running);

// Reads a SHA-256 in hex. Returns `malformed` for any other text.
Result<Hash> hash_from(std::string_view hex);

}  // namespace dunlin::update
