#pragma once

#include "agent/updater/boot_files.h"
#include "agent/updater/slots.h"

namespace dunlin::updater {

// The slots of a disk image. A slot is a root partition and a folder on the boot partition, which
// must be mounted at /boot.
class ImageSlots final : public Slots {
 public:
  // `root` is the path of the running system's root; it is "" except in tests.
  static Result<ImageSlots> open(const std::string& root = {});

  std::string running() const override { return running_; }
  Result<std::string> target() const override;
  // Reads the authority's id from the boot partition, which the agent's user cannot write.
  Result<NodeId> authority() const override;
  Result<update::MappedFile> read(const std::string& name) const override;
  Result<void> prepare(const update::Release& release) override;
  Result<void> write(const update::Release::File& file, ByteView content) override;
  Result<void> try_other() override;
  Result<void> choose(const std::string& slot) override;
  update::Status status() const override;
  Result<void> record(const update::Status& status) override;

 private:
  std::string boot(const std::string& name) const { return root_ + "/boot/" + name; }
  std::string run(const std::string& name) const { return root_ + "/run/dunlin/" + name; }
  std::string path(const std::string& slot, const std::string& name) const;
  Result<BootFiles> boot_files(const std::string& slot) const;
  Result<void> write_texts(const BootFiles::Texts& texts) const;

  std::string root_, running_;
  std::string disk_;  // the name of a partition's device without its number
  std::string serial_;
  Loader loader_ = Loader::u_boot;
};

}  // namespace dunlin::updater
