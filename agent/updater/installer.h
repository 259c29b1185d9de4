#pragma once

#include "agent/updater/slots.h"
#include "common/fleet/update/blobs.h"

namespace dunlin::updater {

// Installs the update that the agent requests, and then keeps or reverts it
// (docs/internals/updates.md, "States"). It checks everything that the agent gives it, and never
// writes to the running slot.
//
// A release that is refused, or cannot be installed, ends in the state "failed". The functions
// return an error only if they cannot read the request, record a state or choose a slot.
class Installer {
 public:
  // `version` is the version in the running slot. `data_dir` is the agent's data directory.
  Installer(Slots& slots, std::string version, const std::string& data_dir)
      : slots_(slots),
        version_(std::move(version)),
        blobs_(data_dir + "/" + update::kDownloadFolder) {}

  // Carries out the agent's latest request.
  Result<void> step();
  // Notes that the device starts the slot `started`. Begins the trial if that slot has the new
  // version, and otherwise ends an unfinished update.
  Result<void> start(const std::string& started);
  // Ends a trial as failed, unless the new version was kept.
  Result<void> give_up(const std::string& reason);
  // Ends a trial as failed because its time is up. The reason comes from the agent's last request.
  Result<void> expire();

 private:
  // How the device gets one file of a release.
  struct Source {
    update::MappedFile base;           // the running slot's file, if it can be copied or patched
    std::optional<update::Blob> blob;  // the patch or whole file to download; none if unchanged
  };
  Result<update::Request> read_request() const;
  Result<Bytes> read_blob(const update::Blob& blob) const;
  Source source_of(const update::Release::File& file) const;
  // Plans or installs the release, and fills in the new status.
  Result<void> advance(const update::Request& request, update::Status& status);
  Result<void> install(const update::Release& release, ByteView manifest);

  Slots& slots_;
  const std::string version_;
  const update::Blobs blobs_;
};

}  // namespace dunlin::updater
