#include "common/core/replication/origin/sparse_stream.h"

#include <algorithm>
#include <iterator>
#include <set>

#include "common/core/codec/checksum.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/limits.h"
#include "common/core/log/points.h"
#include "common/core/log/stream_quota.h"

namespace dunlin::replication {

namespace {

// Leaves out the adopted fields.
void add_own_names(const Define& define, std::set<std::string_view>& names) {
  for (std::size_t i = 0; i < define.schema.fields.size(); ++i) {
    if (!std::ranges::binary_search(define.adopted, static_cast<std::uint8_t>(i)))
      names.insert(define.schema.fields[i].name);
  }
}

std::pair<std::string, bool> name_and_role(const Field& field) {
  return {field.name, field.type == FieldType::tag};
}

}  // namespace

bool SparseStream::outgrows(const Define& latest, const StreamSchema& incoming) {
  if (is_internal_stream(incoming.name)) return false;
  std::set<std::string_view> names;
  add_own_names(latest, names);
  for (const Field& field : incoming.fields) names.insert(field.name);
  return names.size() > kFieldsMax;
}

bool SparseStream::is_sparse(std::span<const Define* const> versions) {
  std::set<std::string_view> names;
  bool dropped = false;
  for (const Define* const each : versions) {
    if (each->schema.fields.empty() || is_internal_stream(each->schema.name)) continue;
    add_own_names(*each, names);
    dropped = dropped || names.size() > each->schema.fields.size();
  }
  return dropped && names.size() > kNarrowFieldsMax;
}

void SparseStream::add(const Define& define) {
  token_ = define.token;
  version_ = std::max(version_, define.version);
  if (define.schema.fields.empty()) return;
  const std::size_t layout = layout_of(fields_of(define.schema));
  layouts_[layout].latest = define;
  for (const Field& field : define.schema.fields) fields_[index_of(field)].latest = field;
}

void SparseStream::continue_from(const Define& define) {
  add(define);
  continued_ = Series{layout_of(fields_of(define.schema)), INT64_MAX};
}

std::uint32_t SparseStream::index_of(const Field& field) {
  const auto [known, fresh] =
      by_name_.try_emplace(name_and_role(field), static_cast<std::uint32_t>(fields_.size()));
  if (fresh) fields_.push_back({field});
  return known->second;
}

SparseStream::FieldSet SparseStream::fields_of(const StreamSchema& schema) {
  FieldSet fields;
  for (const Field& field : schema.fields) fields.push_back(index_of(field));
  std::ranges::sort(fields);
  return fields;
}

std::size_t SparseStream::layout_of(const FieldSet& fields) {
  const auto [known, fresh] = by_fields_.try_emplace(fields, layouts_.size());
  if (!fresh) return known->second;
  layouts_.push_back({fields});
  width_ += fields.size();
  for (const std::uint32_t field : fields) fields_[field].layouts.push_back(known->second);
  return known->second;
}

// Finds a layout with these fields and few others.
std::optional<std::size_t> SparseStream::covering(const FieldSet& fields) const {
  constexpr std::size_t kTriesMax = 256, kSpareMax = 32;
  if (const auto same = by_fields_.find(fields); same != by_fields_.end()) return same->second;
  const auto users = [this](std::uint32_t field) { return fields_[field].layouts.size(); };
  const std::span<const std::size_t> of_rarest =
      fields_[*std::ranges::min_element(fields, {}, users)].layouts;
  for (const std::size_t layout : of_rarest.last(std::min(of_rarest.size(), kTriesMax))) {
    const FieldSet& has = layouts_[layout].fields;
    if (has.size() <= fields.size() + kSpareMax && std::ranges::includes(has, fields))
      return layout;
  }
  return std::nullopt;
}

// A series keeps its layout if it can, which makes its chunks long. A write that may add to an
// earlier point also gets the former fields of its series, so that both merge into one row.
std::size_t SparseStream::choose(const FieldSet& fields, std::int64_t time,
                                 const std::optional<Series>& series) {
  // The versions from before the stream became sparse may take two thirds of this width.
  constexpr std::size_t kWidthMax = 48 * 1024, kCheapMax = 24;
  FieldSet both;
  if (series) {
    const FieldSet& former = layouts_[series->layout].fields;
    if (std::ranges::includes(former, fields)) return series->layout;
    std::ranges::set_union(former, fields, std::back_inserter(both));
  }
  std::set<std::string_view> names;  // a tag and a field may have the same one
  for (const std::uint32_t field : both) names.insert(fields_[field].latest.name);
  const bool fits = series && names.size() == both.size() && both.size() <= kFieldsMax;
  if (fits && time <= series->newest) {
    if (const auto known = covering(both)) return *known;
    if (width_ < kWidthMax) return layout_of(both);
  }
  // A write that corrects a forgotten point merges with it only if it brings no spare fields.
  if (!series && width_ < kWidthMax) return layout_of(fields);
  if (const auto known = covering(fields)) return *known;
  return layout_of(fits && both.size() <= kCheapMax ? both : fields);
}

// Returns the layout of each row.
std::vector<std::size_t> SparseStream::assign(const StreamSchema& incoming, const Rows& rows,
                                              SeriesByHash& changed) {
  std::vector<std::optional<std::uint32_t>> indexes(rows.fields());
  std::vector<std::uint64_t> hashes(rows.size());
  // The writes of a point, which have the same series and time, merge. Other readings stay apart.
  const auto key_of = [&, merge = defines_points(incoming)](std::size_t row) {
    return std::pair<std::uint64_t, std::int64_t>(merge ? hashes[row] : row, rows.time(row));
  };
  std::map<std::pair<std::uint64_t, std::int64_t>, FieldSet> points;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    FieldSet own;
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      const Cell& cell = rows.cell(row, i);
      if (cell.kind == Cell::Kind::missing) continue;
      if (!indexes[i]) indexes[i] = index_of(incoming.fields[i]);
      own.push_back(*indexes[i]);
      if (incoming.fields[i].type == FieldType::tag && cell.kind == Cell::Kind::text)
        hashes[row] += xxh64(as_bytes(rows.text(cell)), *indexes[i]);
    }
    if (own.empty()) own.push_back(index_of(incoming.fields.front()));
    FieldSet& all = points[key_of(row)];
    all.insert(all.end(), own.begin(), own.end());
    std::ranges::sort(all);
    all.erase(std::unique(all.begin(), all.end()), all.end());
  }
  std::vector<std::size_t> layouts;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const std::uint64_t hash = hashes[row];
    const std::int64_t time = rows.time(row);
    const SeriesByHash& known = changed.contains(hash) ? changed : series_;
    std::optional<Series> series;
    if (const auto found = known.find(hash); found != known.end()) series = found->second;
    layouts.push_back(
        choose(points.at(key_of(row)), time, series || row > 0 ? series : continued_));
    changed[hash] = {layouts.back(), series ? std::max(series->newest, time) : time};
  }
  return layouts;
}

Result<SparseStream::Batch> SparseStream::batch_of(const Layout& layout,
                                                   const StreamSchema& incoming, const Rows& rows,
                                                   std::span<const std::size_t> picked,
                                                   std::uint64_t next_id) const {
  std::vector<std::size_t> columns;
  for (std::size_t i = 0; i < rows.fields(); ++i) {
    const auto has = [&](std::size_t row) { return rows.cell(row, i).kind != Cell::Kind::missing; };
    if (std::ranges::any_of(picked, has)) columns.push_back(i);
  }
  if (columns.empty()) columns.push_back(0);
  StreamSchema used{incoming.name, {}};
  for (const std::size_t i : columns) used.fields.push_back(incoming.fields[i]);
  Batch batch{.rows = Rows(columns.size())};
  for (const std::size_t row : picked) {
    batch.rows.begin_row(rows.time(row));
    for (const std::size_t i : columns) batch.rows.add_cell(rows, rows.cell(row, i));
  }
  Define latest = layout.latest;
  if (latest.schema.fields.empty()) {
    latest.token = token_;
    for (const std::uint32_t field : layout.fields)
      latest.schema.fields.push_back(fields_[field].latest);
  } else if (latest.id == 0) {
    latest.id = next_id;
  }
  DUNLIN_ASSIGN(batch.mapping, map_stream(used, batch.rows, latest, next_id));
  RowCheck check = check_rows(batch.mapping, batch.rows);
  if (check.error) return *std::move(check.error);
  batch.sizes = std::move(check.sizes);
  return batch;
}

Result<SparseStream::Mapped> SparseStream::split(const StreamSchema& incoming, const Rows& rows,
                                                 const std::vector<std::size_t>& layouts,
                                                 std::uint64_t last_id) const {
  std::map<std::size_t, std::vector<std::size_t>> by_layout;
  for (std::size_t row = 0; row < rows.size(); ++row) by_layout[layouts[row]].push_back(row);
  Mapped mapped;
  mapped.places.resize(rows.size());
  std::uint64_t version = version_;
  for (const auto& [layout, picked] : by_layout) {
    DUNLIN_ASSIGN(Batch batch, batch_of(layouts_[layout], incoming, rows, picked, last_id + 1));
    if (batch.mapping.defines) batch.mapping.latest.version = ++version;
    last_id = std::max(last_id, batch.mapping.latest.id);
    for (std::size_t i = 0; i < picked.size(); ++i)
      mapped.places[picked[i]] = {mapped.batches.size(), i};
    mapped.batches.push_back(std::move(batch));
  }
  return mapped;
}

// Keeps only so many of the oldest fields and layouts.
void SparseStream::truncate(std::size_t fields, std::size_t layouts) {
  for (; layouts_.size() > layouts; layouts_.pop_back()) {
    const FieldSet& last = layouts_.back().fields;
    for (const std::uint32_t field : last) fields_[field].layouts.pop_back();
    width_ -= last.size();
    by_fields_.erase(last);
  }
  for (; fields_.size() > fields; fields_.pop_back())
    by_name_.erase(name_and_role(fields_.back().latest));
}

Result<SparseStream::Mapped> SparseStream::map(
    const StreamSchema& incoming, const Rows& rows, std::uint64_t last_id,
    const std::function<Result<void>(std::size_t)>& afford) {
  if (incoming.fields.empty() || rows.fields() != incoming.fields.size())
    return map_stream(incoming, rows, {}, 0).error();
  const std::size_t fields = fields_.size(), layouts = layouts_.size();
  SeriesByHash changed;
  Result<Mapped> mapped = [&]() -> Result<Mapped> {
    const std::vector<std::size_t> assigned = assign(incoming, rows, changed);
    if (fields_.size() > std::max(fields, kWriterFieldsMax)) {
      return Error{Errc::too_large, "a stream has at most 1,500 tags and fields, so " +
                                        incoming.name + " cannot get " +
                                        fields_.back().latest.name};
    }
    DUNLIN_ASSIGN(Mapped out, split(incoming, rows, assigned, last_id));
    std::size_t cost = 0;
    for (const Batch& batch : out.batches)
      cost += batch.mapping.defines ? definition_cost(batch.mapping.latest.schema) : 0;
    if (cost > 0) DUNLIN_TRY(afford(cost));
    return out;
  }();
  if (!mapped.ok()) {
    truncate(fields, layouts);
    return mapped;
  }
  for (const Batch& batch : mapped->batches) {
    if (batch.mapping.latest.id > last_id) add(batch.mapping.latest);
  }
  continued_.reset();
  // The quota pays for `width_`, and so bounds this memory over all streams.
  if (series_.size() > 2 * width_) series_.clear();
  for (const auto& [hash, series] : changed) series_[hash] = series;
  return mapped;
}

}  // namespace dunlin::replication
