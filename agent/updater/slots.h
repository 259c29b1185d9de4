#pragma once

#include "common/fleet/update/files.h"
#include "common/fleet/update/handover.h"

namespace dunlin::updater {

// The two places, "a" and "b", in which a device keeps a version. Each function that changes
// something returns when the change is on the disk.
class Slots {
 public:
  virtual ~Slots() = default;

  // Returns the slot that this program runs from.
  virtual std::string running() const = 0;
  std::string other() const { return running() == "a" ? "b" : "a"; }
  // Returns the target that a release must have to fit this device, such as "image/qemu-arm64".
  virtual Result<std::string> target() const = 0;
  // Returns the id of the authority whose operator may sign releases.
  virtual Result<NodeId> authority() const = 0;

  // Returns a file of the running slot, or `not_found`.
  virtual Result<update::MappedFile> read(const std::string& name) const = 0;
  // prepare() makes room for a release in the other slot. write() stores one of its files there.
  virtual Result<void> prepare(const update::Release& release) = 0;
  virtual Result<void> write(const update::Release::File& file, ByteView content) = 0;

  // Makes the next start use the other slot. Every start after that one uses the running slot.
  // Call record() first, because folders need nothing else.
  virtual Result<void> try_other() = 0;
  // Makes every start use this slot. A power cut leaves either the old or the new choice.
  virtual Result<void> choose(const std::string& slot) = 0;

  // These two read and write the state of the latest update. The agent can read that state, too.
  virtual update::Status status() const = 0;
  virtual Result<void> record(const update::Status& status) = 0;
};

}  // namespace dunlin::updater
