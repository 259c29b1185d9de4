#pragma once

#include "agent/updater/slots.h"
#include "common/base/os/file_descriptor.h"

namespace dunlin::updater {

// The slots of an unpacked archive: the folders a/ and b/ beside the link `current`. While an
// update is unfinished, the file `trial` exists and names the agent's data directory.
class FolderSlots : public Slots {
 public:
  // `own` is the folder of the running slot, such as /opt/dunlin/a.
  struct Paths {
    std::string own, data_dir;
  };
  explicit FolderSlots(const Paths& paths);

  const std::string& top() const { return top_; }
  // Keeps other processes from changing the slots, until the returned descriptor is closed.
  Result<FileDescriptor> lock() const;
  // Returns why a newly installed slot must not start.
  virtual Result<void> check(const std::string& /*slot*/) const { return {}; }
  // Returns the folder from which the agent starts outside of a trial.
  virtual std::string choose_folder() { return top_ + "/current"; }

  std::string running() const override { return running_; }
  Result<std::string> target() const override;
  // Reads the authority's id from the agent's data directory. A safer place would not help, because
  // agent and updater run as the same user.
  Result<NodeId> authority() const override;
  Result<update::MappedFile> read(const std::string& name) const override;
  Result<void> prepare(const update::Release& release) override;
  Result<void> write(const update::Release::File& file, ByteView content) override;
  Result<void> try_other() override { return {}; }  // record() has made the file `trial`
  Result<void> choose(const std::string& slot) override;
  update::Status status() const override;
  Result<void> record(const update::Status& status) override;

 private:
  std::string top_, running_, data_dir_;
};

}  // namespace dunlin::updater
