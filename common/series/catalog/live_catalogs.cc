#include "common/series/catalog/live_catalogs.h"

#include "common/core/codec/checksum.h"

namespace dunlin::series {

Result<CatalogFingerprint> catalog_fingerprint(storage::Connection& db) {
  constexpr const char* kSources[] = {
      "SELECT node, epoch, id, definition FROM streams",
      "SELECT node, epoch, boot, seq, utc - monotonic FROM anchors", "SELECT node, name FROM nodes",
      "SELECT operation FROM revocations",
      "SELECT key, value FROM meta WHERE key GLOB 'unused *' OR key GLOB 'purged *'",
      // The first segment of track 0 gives Log::began.
      ("SELECT id, node, epoch, track,"
       " iif(track = 0, (SELECT min(first) FROM segments WHERE log = l.id), 0) FROM logs l")};
  CatalogFingerprint fingerprint;
  for (const char* const sql : kSources) {
    DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql));
    std::uint64_t count = 0;
    std::uint64_t hash = 0;
    DUNLIN_FOR_EACH_ROW(select) {
      count += 1;
      for (int i = 0; i < sqlite3_column_count(select.raw()); ++i)
        hash = xxh64(select.blob(i), hash);
    }
    fingerprint.insert(fingerprint.end(), {count, hash});
  }
  return fingerprint;
}

std::shared_ptr<const Catalog::Data> LiveCatalogs::find(const CatalogFingerprint& fingerprint,
                                                        const Replacements& replaced,
                                                        const Data& wanted) {
  const std::lock_guard lock(mutex_);
  return find_locked(fingerprint, replaced, wanted);
}

std::shared_ptr<const Catalog::Data> LiveCatalogs::add(const CatalogFingerprint& fingerprint,
                                                       const Replacements& replaced,
                                                       const std::shared_ptr<const Data>& loaded) {
  const std::lock_guard lock(mutex_);
  if (auto known = find_locked(fingerprint, replaced, *loaded)) return known;
  all_.push_back({fingerprint, replaced, loaded});
  return loaded;
}

std::shared_ptr<const Catalog::Data> LiveCatalogs::find_locked(
    const CatalogFingerprint& fingerprint, const Replacements& replaced, const Data& wanted) {
  std::erase_if(all_, [](const Live& each) { return each.data.expired(); });
  for (const Live& each : all_) {
    if (each.fingerprint != fingerprint || each.replaced != replaced) continue;
    std::shared_ptr<const Data> data = each.data.lock();
    if (data == nullptr || data->has_history != wanted.has_history) continue;
    if (*data->corrections == *wanted.corrections) return data;
  }
  return nullptr;
}

}  // namespace dunlin::series
