// Loads the catalog from a log database.
//
// Each node declares the schemas of its own streams, and nobody coordinates them. The catalog joins
// these declarations into one set of streams and SQL tables. Loading takes these steps:
//
//   1. It reads the logs, with the present names of their devices and their revocations.
//   2. It reads the definitions, node by node, until a node's quota is full. Equal schemas share
//      one Shape. Corrections rename its stream and fields, and may add fields.
//   3. It makes the columns of each stream, names the tables, and makes their columns.
//   4. It reads the anchors, which date the readings of a boot.
//   5. It links the logs with their definitions, and builds the indexes.
//
// Three rules hold throughout:
//
//   - One node cannot crowd out the others. Each has its own quota of definitions and anchors, and
//     a fair share of a stream's columns.
//   - A field keeps its place in its schema, because stored readings and rollups refer to places.
//     A field that must disappear only loses its name.
//   - A loaded catalog never changes, so threads can share it.
#include <memory>
#include <utility>

#include "common/series/catalog.h"
#include "common/series/catalog/boot_list.h"
#include "common/series/catalog/definition_reader.h"
#include "common/series/catalog/filter.h"
#include "common/series/catalog/live_catalogs.h"
#include "common/series/catalog/log_index.h"
#include "common/series/catalog/log_list.h"
#include "common/series/catalog/stream_tables.h"
#include "common/storage/history/history.h"

namespace dunlin::series {

namespace {

// Takes the steps that the top of this file lists. `catalog` has its scope and its corrections.
Result<void> build_catalog(storage::Connection& db, const Replacements& replaced,
                           const CatalogFilter& filter, Catalog::Data& catalog) {
  DUNLIN_ASSIGN(const RevokedNodes revoked, read_log_list(db, replaced, filter, catalog));
  DUNLIN_ASSIGN(const Declarations declarations, read_declarations(db, filter, revoked, catalog));
  make_stream_tables(declarations.shapes, declarations.empty, catalog);
  DUNLIN_TRY(read_boot_list(db, filter, catalog));
  index_logs(revoked, declarations, catalog);
  declarations.kinds.fill(replaced, declarations.empty, catalog);
  return order_logs(db, catalog.logs);
}

}  // namespace

Result<std::unique_ptr<const Catalog>> Catalog::load(storage::Connection& db,
                                                     const Replacements& replaced,
                                                     std::shared_ptr<const Corrections> corrections,
                                                     const std::string* only_for,
                                                     const DeviceScope& scope) {
  static LiveCatalogs live;
  const auto catalog_of = [](std::shared_ptr<const Data> loaded) {
    return std::unique_ptr<const Catalog>(new Catalog(std::move(loaded)));
  };
  const auto data = std::make_shared<Data>();
  data->scope = scope;
  data->corrections = corrections ? std::move(corrections) : std::make_shared<Corrections>();

  // This statement stays open until we return. Meanwhile all reads see one state of the database.
  DUNLIN_ASSIGN(storage::Statement is_large, db.prepare("SELECT count(*) > 500 FROM streams"));
  DUNLIN_TRY(is_large.step());
  DUNLIN_ASSIGN(data->has_history, storage::has_history(db));
  CatalogFilter filter(scope);
  if (only_for != nullptr) DUNLIN_TRY(filter.narrow(db, *only_for, *data->corrections));
  data->partial = filter.is_partial();

  // A small catalog is not worth sharing. A partial or limited one would not serve other readers.
  const bool shares = is_large.integer(0) != 0 && !data->partial && !scope.is_limited();
  if (!shares) {
    DUNLIN_TRY(build_catalog(db, replaced, filter, *data));
    return catalog_of(data);
  }
  DUNLIN_ASSIGN(const CatalogFingerprint fingerprint, catalog_fingerprint(db));
  if (auto known = live.find(fingerprint, replaced, *data)) return catalog_of(std::move(known));
  DUNLIN_TRY(build_catalog(db, replaced, filter, *data));
  return catalog_of(live.add(fingerprint, replaced, data));
}

}  // namespace dunlin::series
