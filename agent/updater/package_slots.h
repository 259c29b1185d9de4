#pragma once

#include "agent/updater/folder_slots.h"

namespace dunlin::updater {

// The slots of a Debian package (docs/internals/updates.md, "With packages"). They lie in the
// agent's own directory. Until the first update, the only slot is a link to the package's /usr.
//
// The agent's user can write the slots. So a slot starts only if it has exactly the files of a
// signed release, and the package's own programs start otherwise.
class PackageSlots final : public FolderSlots {
 public:
  struct Package {
    std::string prefix, version;  // such as /usr; only check() and choose_folder() need these
    std::string authority_file;   // `dunlin join` writes the authority's id there, as root
  };
  PackageSlots(const Paths& paths, Package package)
      : FolderSlots(paths), package_(std::move(package)) {}

  // Returns the folder of the slot that the link `current` in `top` names. It need not exist.
  static std::string current_in(const std::string& top);

  Result<std::string> target() const override;
  // Falls back to the agent's data directory if the device has joined with a bundle.
  Result<NodeId> authority() const override;
  // Returns `exists` if the package is newer. At the same version, and for a downgrade, the one
  // that was installed later counts as newer.
  Result<void> check(const std::string& slot) const override;
  // Returns the current slot if it passes check() and runs here. Otherwise puts the package in its
  // place. Returns the package's prefix if even that fails.
  std::string choose_folder() override;

 private:
  Result<void> reset();

  const Package package_;
};

}  // namespace dunlin::updater
