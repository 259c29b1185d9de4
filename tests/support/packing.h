#pragma once

#include "gateway/blocks/packer.h"

namespace dunlin::test {

// Opens a packer that uses the store on the calling thread.
inline Result<gateway::blocks::Packer> open_packer(storage::LogStore& store,
                                                   gateway::blocks::Limits limits = {}) {
  return gateway::blocks::Packer::open(
      store.options().path, std::move(limits),
      [&store](const gateway::blocks::Packer::Task& task, bool) { return task(store); });
}

// Packs and merges as a gateway does after its logs have gone quiet.
inline Result<void> pack_everything(storage::LogStore& store, gateway::blocks::Limits limits = {}) {
  DUNLIN_ASSIGN(gateway::blocks::Packer packer, open_packer(store, std::move(limits)));
  return packer.pack_everything();
}

}  // namespace dunlin::test
