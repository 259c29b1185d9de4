#include "common/series/catalog/kind_ranking.h"

#include <algorithm>
#include <functional>
#include <utility>
#include <vector>

#include "common/series/metadata.h"

namespace dunlin::series {

void KindRanking::add(const DefinitionRow& row, const ShapeOfNode& declared, ShapeIndex index,
                      bool unused) {
  if (!declared.shape->suggests_kinds) return;
  // A node may declare one schema several times. Its best rank counts.
  const KindRank rank = rank_of(row, declared, unused);
  KindRank& best = ranks_[{declared.node, index}];
  best = std::max(best, rank);
}

// Returns how much a definition counts for the kinds of its fields. Newer versions win.
KindRanking::KindRank KindRanking::rank_of(const DefinitionRow& row, const ShapeOfNode& declared,
                                           bool unused) {
  if (row.token().empty()) return {Standing::node, row.version()};
  if (unused) return {Standing::unused, row.version()};
  if (claim_directions(declared, row.token())) return {Standing::token, row.version()};
  // `ranks_` only grows, so the earlier one of two such definitions wins.
  return {Standing::later_token, -std::ssize(ranks_)};
}

// Among tokens, the first one that has a field decides whether it is a direction. Gives a token
// the unclaimed fields of a schema that name a direction. Returns whether it has them all.
bool KindRanking::claim_directions(const ShapeOfNode& declared, std::string_view token) {
  bool has_all = true;
  for (const Field& field : declared.shape->fields) {
    if (!names_a_direction(field.name)) continue;
    FieldOfNode key{declared.node, declared.shape->stream->name, field.name};
    const std::string& first = first_tokens_.try_emplace(std::move(key), token).first->second;
    if (first != token) has_all = false;
  }
  return has_all;
}

void KindRanking::fill(const Replacements& replaced, const EmptyShapes& empty,
                       Catalog::Data& catalog) const {
  // The members are in the order of their weight, and greater values win.
  struct Candidate {
    Standing standing;
    bool in_service;  // no other board has replaced the node
    std::int64_t order;
    ShapeIndex shape;
    std::string device;
    auto operator<=>(const Candidate&) const = default;
  };
  std::vector<Candidate> candidates;
  for (const auto& [source, rank] : ranks_) {
    const std::string node = source.node.to_string();
    const std::string& device = replaced.present(node);
    candidates.push_back({rank.standing, node == device, rank.order, source.shape, device});
  }
  std::ranges::sort(candidates, std::greater());
  for (const Candidate& each : candidates) {
    const Catalog::Shape& shape = catalog.shapes[each.shape];
    if (empty.purged.contains(&shape)) continue;
    Catalog::Stream& stream = catalog.streams.at(shape.stream->name);
    stream.kind_sources[each.device].push_back(&shape);
  }
}

}  // namespace dunlin::series
