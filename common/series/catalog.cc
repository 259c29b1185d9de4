// Looks things up in a loaded catalog. catalog/load.cc loads it.
#include "common/series/catalog.h"

#include <algorithm>
#include <iterator>
#include <numeric>
#include <tuple>
#include <utility>

#include "common/series/corrections/corrector.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

Catalog::Catalog(std::shared_ptr<const Data> data) : data_(std::move(data)) {}
Catalog::~Catalog() = default;

std::unique_ptr<const Catalog> Catalog::share() const {
  return std::unique_ptr<const Catalog>(new Catalog(data_));
}

const std::string& Catalog::Log::name_at(UtcMicros time) const {
  if (names.empty()) return name;
  // The first name holds for all times before the second.
  const auto is_later = [time](const DeviceName& each) { return each.since > time; };
  const auto next = std::find_if(names.begin() + 1, names.end(), is_later);
  return std::prev(next)->name;
}

std::string_view Catalog::present_name(std::string_view name) const {
  const auto found = data_->present_names.find(name);
  return found == data_->present_names.end() ? name : found->second;
}

CorrectionCache& Catalog::correction_cache() const {
  if (!correction_cache_) correction_cache_ = std::make_unique<CorrectionCache>();
  return *correction_cache_;
}

const Catalog::Log* Catalog::find(const LogId& log) const {
  // The logs are in SQLite's order, which takes the epoch for a signed number.
  const auto key_of_id = [](const LogId& id) {
    return std::tuple(id.node, storage::stored(id.epoch.value), storage::stored(id.track.value));
  };
  const auto key_of_log = [&](const Log& each) { return key_of_id(each.log); };
  const auto found = std::ranges::lower_bound(data_->logs, key_of_id(log), {}, key_of_log);
  return found != data_->logs.end() && found->log == log ? &*found : nullptr;
}

std::pair<const Catalog::Log*, const Catalog::Shape*> Catalog::find(
    const NodeId& node, std::string_view written) const {
  const auto found = data_->by_written_name.find(written);
  if (found == data_->by_written_name.end()) return {};
  const Stream& stream = *found->second;

  // The logs of a node follow each other. Visit only those among them that define the stream.
  const std::vector<Log>& all = data_->logs;
  const auto node_of = [](const Log& each) { return each.log.node; };
  const auto first_of_node = std::ranges::lower_bound(all, node, {}, node_of);
  const auto first = static_cast<std::size_t>(first_of_node - all.begin());
  const auto end_of = [](const auto& range) { return range.second; };
  auto range = std::ranges::upper_bound(stream.logs, first, {}, end_of);
  for (; range != stream.logs.end(); ++range) {
    for (std::size_t i = std::max(first, range->first); i < range->second; ++i) {
      const Log& log = all[i];
      if (log.log.node != node) return {};
      // After a rename, the stream also has schemas that were written under other names.
      for (const std::uint32_t place : log.definitions->places_in(stream.table)) {
        const Shape* const shape = log.definitions->shape_at(place);
        if (shape->written == written) return {&log, shape};
      }
    }
  }
  return {};
}

std::vector<std::pair<std::size_t, std::uint64_t>> Catalog::definitions_of(
    const Stream& stream) const {
  std::vector<std::pair<std::size_t, std::uint64_t>> found;
  for (const auto& [first, end] : stream.logs) {
    for (std::size_t i = first; i < end; ++i) {
      for (const std::uint64_t id : definitions_of(stream, data_->logs[i]))
        found.emplace_back(i, id);
    }
  }
  return found;
}

std::vector<std::uint64_t> Catalog::definitions_of(const Stream& stream, const Log& log) {
  std::vector<std::uint64_t> found;
  const bool is_table = stream.table == nullptr;
  const Stream* const table = is_table ? &stream : stream.table;
  const Definitions& all = *log.definitions;
  // Definitions are indexed only by table, and several streams may share a table.
  for (const std::uint32_t place : all.places_in(table)) {
    if (is_table || all.shape_at(place)->stream == &stream) found.push_back(all.id_at(place));
  }
  return found;
}

std::vector<const Catalog::Log*> Catalog::logs_of_device(std::string_view id_or_name) const {
  const auto matches = [id_or_name](const std::vector<const Log*>& sorted, std::string Log::* key) {
    return std::span(std::ranges::lower_bound(sorted, id_or_name, {}, key),
                     std::ranges::upper_bound(sorted, id_or_name, {}, key));
  };
  // Both indexes were sorted stably, so each run of matches is in the order of logs().
  std::vector<const Log*> found;
  std::ranges::set_union(matches(data_->by_node, &Log::node), matches(data_->by_name, &Log::name),
                         std::back_inserter(found));
  return found;
}

Catalog::Definitions::Definitions(const std::deque<Shape>& all, std::span<const Declared> declared)
    : all_(&all) {
  // Ids are unique, so these two show whether they are 1, 2, 3 and so on. Those take no memory.
  const bool dense = declared.front().id == 1 && declared.back().id == declared.size();
  shapes_.reserve(declared.size());
  for (const Declared& each : declared) {
    if (!dense) ids_.push_back(each.id);
    shapes_.push_back(each.shape);
  }
}

void Catalog::Definitions::index_by_table() {
  by_table_.resize(size());
  std::iota(by_table_.begin(), by_table_.end(), 0U);
  // The sort is stable, so the ids of each table stay in ascending order.
  const auto table_at = [this](std::uint32_t place) { return shape_at(place)->table; };
  std::ranges::stable_sort(by_table_, {}, table_at);
}

Catalog::Definitions::Iterator Catalog::Definitions::find(std::uint64_t id) const {
  if (ids_.empty()) {  // the ids are 1, 2, 3 and so on
    if (id < 1 || id > size()) return end();
    return {this, static_cast<std::size_t>(id - 1)};
  }
  const auto found = std::ranges::lower_bound(ids_, id);
  if (found == ids_.end() || *found != id) return end();
  return {this, static_cast<std::size_t>(found - ids_.begin())};
}

std::span<const std::uint32_t> Catalog::Definitions::places_in(const Stream* table) const {
  const auto table_at = [this](std::uint32_t place) { return shape_at(place)->table; };
  return {std::ranges::lower_bound(by_table_, table, {}, table_at),
          std::ranges::upper_bound(by_table_, table, {}, table_at)};
}

std::span<const Catalog::Log> Catalog::logs_of(const NodeId& author) const {
  const auto node_of = [](const Log& each) { return each.log.node; };
  return {std::ranges::lower_bound(data_->logs, author, {}, node_of),
          std::ranges::upper_bound(data_->logs, author, {}, node_of)};
}

void Catalog::Placement::add(std::size_t column, std::size_t field) {
  const Place place(static_cast<std::uint16_t>(column), static_cast<std::uint16_t>(field));
  places_.insert(std::ranges::upper_bound(places_, place), place);
}

const Catalog::Shape* Catalog::definition(const NodeId& node, Epoch epoch, std::uint64_t id) const {
  const auto found = data_->definitions.find({node, epoch});
  if (found == data_->definitions.end() || !found->second.contains(id)) return nullptr;
  return found->second.at(id);
}

}  // namespace dunlin::series
