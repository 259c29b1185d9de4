#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <vector>

#include "common/series/catalog.h"

namespace dunlin::series {

using CatalogFingerprint = std::vector<std::uint64_t>;

// Returns the counts and hashes of all rows that a catalog is made from.
Result<CatalogFingerprint> catalog_fingerprint(storage::Connection& db);

// The large catalogs in use. Queries, compaction, the status and each sink would otherwise have a
// copy each. Nobody waits for the load of another, whose thread may have idle priority.
// Thread-safe.
class LiveCatalogs {
 public:
  using Data = Catalog::Data;

  // Returns a catalog with the same sources as `wanted`, which need not be loaded yet, or null.
  std::shared_ptr<const Data> find(const CatalogFingerprint& fingerprint,
                                   const Replacements& replaced, const Data& wanted);

  // Adds and returns a loaded catalog. If another thread has added an equal one meanwhile, returns
  // that one instead.
  std::shared_ptr<const Data> add(const CatalogFingerprint& fingerprint,
                                  const Replacements& replaced,
                                  const std::shared_ptr<const Data>& loaded);

 private:
  struct Live {
    CatalogFingerprint fingerprint;
    Replacements replaced;
    std::weak_ptr<const Data> data;  // the catalog ends with its last user
  };

  std::shared_ptr<const Data> find_locked(const CatalogFingerprint& fingerprint,
                                          const Replacements& replaced, const Data& wanted);

  std::mutex mutex_;
  std::vector<Live> all_;
};

}  // namespace dunlin::series
