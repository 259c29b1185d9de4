#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "common/series/catalog.h"
#include "common/series/catalog/column_layout.h"
#include "common/series/catalog/rows.h"
#include "common/series/catalog/shape_pool.h"

namespace dunlin::series {

// Decides which schemas of a device give its fields their kinds, if they disagree.
class KindRanking {
 public:
  // Notes a definition, whose schema is at `index`. Call it in the order of the definitions.
  void add(const DefinitionRow& row, const ShapeOfNode& declared, ShapeIndex index, bool unused);
  // Fills Stream::kind_sources. A board inherits the kinds of the boards that it has replaced.
  void fill(const Replacements& replaced, const EmptyShapes& empty, Catalog::Data& catalog) const;

 private:
  // A schema of a node that may give its fields a kind.
  struct KindSource {
    NodeId node;
    ShapeIndex shape;
    auto operator<=>(const KindSource&) const = default;
  };

  // Says who has declared such a schema. Later values win over earlier ones.
  enum class Standing : std::uint8_t {
    unused,       // a token, whose definition has no readings
    later_token,  // a token that names a direction which another token has named first
    token,
    node,
  };

  struct KindRank {
    Standing standing = Standing::unused;
    std::int64_t order = 0;  // within one standing, the greatest wins
    auto operator<=>(const KindRank&) const = default;
  };

  struct FieldOfNode {
    NodeId node;
    std::string stream, field;
    auto operator<=>(const FieldOfNode&) const = default;
  };

  KindRank rank_of(const DefinitionRow& row, const ShapeOfNode& declared, bool unused);
  bool claim_directions(const ShapeOfNode& declared, std::string_view token);

  std::map<KindSource, KindRank> ranks_;
  std::map<FieldOfNode, std::string> first_tokens_;  // the first token that has declared a field
};

}  // namespace dunlin::series
