#pragma once

#include "common/query/series_names.h"
#include "common/series/metadata.h"
#include "common/series/scan/series_set.h"

namespace dunlin::query {

// Tells the kinds of some fields of one stream, and `measurement` for an unknown one. What a device
// declares holds only for its own series. It must not outlive the snapshot's transaction.
class FieldKinds {
 public:
  // `usual` is the kind of a field that no device declares, as that of a computed value.
  FieldKinds(const Snapshot& context, const ChosenFields& fields,
             FieldKind usual = FieldKind::unknown);

  // Returns the kind of each field in one series. `tags` is JSON.
  std::vector<FieldKind> of(const Catalog::Log& log, const std::string& tags);
  // Returns all kinds that the fields may have in the selected series, and at least one.
  std::set<FieldKind> possible(const Selector& selector);

 private:
  const std::vector<Field>& declared_by(const std::string& node);
  FieldKind kind_in(const std::string& device, const Tags& tags, const Field& declared) const;

  const Catalog& catalog_;
  const Metadata& metadata_;
  const FieldKind usual_;
  const Catalog::Stream* stream_ = nullptr;
  std::vector<std::string> names_;
  std::map<std::vector<const Catalog::Shape*>, std::vector<Field>> declared_;
};

// Returns a field of a stream as a device declares it, with its newest unit. `node` is the id.
Field declared_field(const Catalog& catalog, const Catalog::Stream& stream, const std::string& node,
                     const std::string& name);

}  // namespace dunlin::query
