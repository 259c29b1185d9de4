#include "common/series/scan/head_index.h"

#include <unordered_set>

#include "common/core/codec/column_reader.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/segment_codec.h"
#include "common/series/scan/head_cache.h"
#include "common/storage/history/history.h"
#include "common/storage/meta.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

namespace {

// Every condition finds the logs with this key. No storage::tag_key() is as large.
constexpr std::int64_t kAnyTagKey = INT64_MAX;

std::string select_head_segments(std::string_view access, std::string_view condition) {
  return "SELECT log, node, epoch, track, body FROM segments s " + std::string(access) +
         " CROSS JOIN logs l ON l.id = log WHERE compacted = 0 AND readings > 0 AND " +
         std::string(condition);
}

std::size_t memory_of(const HeadIndex::Log& log) {
  std::size_t bytes = 200 + 24 * log.tag_keys.size();
  for (const auto& [definition, tags] : log.series) bytes += 64 + tags.size();
  return bytes;
}

template <typename Item>
void insert_sorted(std::vector<Item>& items, Item item) {
  const auto place = std::ranges::lower_bound(items, item);
  if (place == items.end() || *place != item) items.insert(place, std::move(item));
}

}  // namespace

// Decodes only the tags of segments. It needs no catalog, because that of a query may lack devices
// or streams.
class HeadIndex::TagReader {
 public:
  explicit TagReader(storage::Connection& db) : db_(db) {}

  // Calls `take` with the definition and the tags of each series, and returns its first error.
  using Take = std::function<Result<void>(std::uint64_t, const Tags&)>;
  Result<void> read(const LogId& log, ByteView body, const Take& take) {
    DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(body));
    DUNLIN_ASSIGN(const Bytes payload, payload_of(header));
    ColumnReader in(payload, static_cast<std::size_t>(header.last - header.first + 1));
    DUNLIN_TRY(in.operations());
    for (std::size_t i = 0; i < in.shapes().size(); ++i) {
      ColumnReader::SamplesColumns common;
      DUNLIN_TRY(in.samples(i, common, false));
      if (common.rows > 0) DUNLIN_TRY(read_shape(log, in, in.shapes()[i], common.rows, take));
    }
    return {};
  }

 private:
  using TagNames = std::map<std::size_t, std::string>;  // by the place of the field
  struct TagColumn {
    std::string_view name;
    CellColumn cells = {};
    std::size_t next_text = 0;
    std::string_view value = {};  // in the current row
  };

  Result<const TagNames*> tag_names(const LogId& log, std::uint64_t definition) {
    constexpr std::size_t kSchemasMax = 64;
    DUNLIN_ASSIGN(
        storage::Statement select,
        db_.cached("SELECT definition FROM streams WHERE node = ?1 AND epoch = ?2 AND id = ?3"));
    DUNLIN_ASSIGN(const bool found,
                  select.with(log.node.bytes, log.epoch.value, definition).step());
    if (!found) return {Errc::not_found, "the definition has not arrived"};
    const std::string_view schema = split_define(select.blob(0)).schema;
    if (const auto known = schemas_.find(schema); known != schemas_.end()) return &known->second;
    DUNLIN_ASSIGN(const Op op, decode_op(select.blob(0)));
    const auto* const define = std::get_if<Define>(&op);
    if (define == nullptr) return {Errc::corrupt, "the definition is damaged"};
    if (schemas_.size() == kSchemasMax) schemas_.clear();
    TagNames& names = schemas_[std::string(schema)];
    for (std::size_t i = 0; i < define->schema.fields.size(); ++i) {
      if (define->schema.fields[i].type == FieldType::tag) names[i] = define->schema.fields[i].name;
    }
    return &names;
  }

  Result<void> read_shape(const LogId& log, ColumnReader& in, const ColumnShape& shape,
                          std::size_t rows, const Take& take) {
    DUNLIN_ASSIGN(const TagNames* const names, tag_names(log, shape.stream));
    std::vector<TagColumn> columns;
    for (std::size_t field = 0; field < shape.fields; ++field) {
      const auto name = names->find(field);
      DUNLIN_TRY(name == names->end()
                     ? in.skip_field(rows)
                     : in.field(rows, columns.emplace_back(TagColumn{name->second}).cells));
    }
    std::unordered_set<std::u32string> seen;
    std::u32string texts;  // for each tag, its place in the dictionary plus 1, or 0
    for (std::size_t row = 0; row < rows && !names->empty(); ++row) {
      texts.clear();
      for (TagColumn& each : columns) {
        const bool has_text = each.cells.tag(row) == CellTag::text;
        texts += static_cast<char32_t>(has_text ? each.cells.texts[each.next_text++] + 1 : 0);
        each.value = has_text ? each.cells.dictionary[texts.back() - 1] : "";
      }
      if (!seen.insert(texts).second) continue;
      Tags tags;
      for (const TagColumn& each : columns) {
        if (!each.value.empty()) tags.emplace_back(each.name, each.value);
      }
      std::ranges::sort(tags);
      DUNLIN_TRY(take(shape.stream, tags));
    }
    return {};
  }

  storage::Connection& db_;
  std::map<std::string, TagNames, std::less<>> schemas_;
};

// Takes a row of select_head_segments(). Returns nothing if `known` has all its series.
Result<std::optional<HeadIndex::Log>> HeadIndex::with_segment(TagReader& reader,
                                                              const storage::Statement& row,
                                                              const Log* known) const {
  std::optional<Log> more;
  if (known != nullptr && !known->complete) return more;
  DUNLIN_ASSIGN(const LogId id, storage::read_log_id(row, 1));
  std::size_t bytes = bytes_;
  const auto take = [&](std::uint64_t definition, const Tags& tags) -> Result<void> {
    std::pair series(definition, tags_json(tags));
    if (known != nullptr && std::ranges::binary_search(known->series, series)) return {};
    if (!more) more = known != nullptr ? *known : Log{id.node};
    if (more->series.size() == kSeriesMax || (bytes += series.second.size()) > kBytesMax)
      return {Errc::too_large, "the index is full"};
    insert_sorted(more->series, std::move(series));
    for (const auto& [key, value] : tags)
      insert_sorted(more->tag_keys, storage::tag_key("", key, value));
    return {};
  };
  // Queries then read the whole head of the log, and so they report any damage.
  if (!reader.read(id, row.blob(4), take).ok()) more = Log{id.node, false, {}, {kAnyTagKey}};
  return more;
}

Result<bool> HeadIndex::catch_up(storage::Connection& db, std::size_t bytes_max) {
  // Segments get ascending ids, and a merged one takes the greatest id of its parts.
  static const std::string arrived = select_head_segments("NOT INDEXED", "s.id > ?1");
  static const std::string all = select_head_segments("INDEXED BY segments_head", "s.id > ?1");
  DUNLIN_ASSIGN(const std::uint64_t redefined, storage::read_meta_number(db, "redefined"));
  if (redefined != redefined_.value_or(redefined)) return false;
  redefined_ = redefined;
  if (cache_ == nullptr) cache_ = std::make_shared<HeadCache>();
  DUNLIN_ASSIGN(storage::Statement select, db.cached(last_segment_ == 0 ? all : arrived));
  TagReader reader(db);
  select.with(last_segment_);
  std::uint64_t bytes = 0;
  DUNLIN_FOR_EACH_ROW(select) {
    if (bytes += select.blob(4).size(); bytes_max != SIZE_MAX && bytes > bytes_max) return false;
    DUNLIN_ASSIGN(std::optional<Log> more, with_segment(reader, select, find(select.integer(0))));
    if (more) set(select.integer(0), *std::move(more));
  }
  DUNLIN_ASSIGN(last_segment_, db.cached_integer("SELECT ifnull(max(id), 0) FROM segments"));
  constexpr std::size_t kChangedMax = 256;
  if (changed_.size() > kChangedMax) settle();
  return true;
}

Result<void> HeadIndex::prune(storage::Connection& db) {
  constexpr int kLogs = 16;
  static const std::string of_log = select_head_segments("INDEXED BY segments_head", "log = ?1");
  if (cache_ != nullptr) cache_->sweep();
  settle();
  TagReader reader(db);
  auto next = settled_->logs.upper_bound(last_pruned_);
  for (int i = 0; i < kLogs && next != settled_->logs.end(); ++i, ++next) {
    DUNLIN_ASSIGN(storage::Statement select, db.cached(of_log));
    Log fresh{next->second->node};
    select.with(last_pruned_ = next->first);
    DUNLIN_FOR_EACH_ROW(select) {
      DUNLIN_ASSIGN(std::optional<Log> more, with_segment(reader, select, &fresh));
      if (more) fresh = *std::move(more);
      if (!fresh.complete) break;
    }
    if (fresh != *next->second) set(next->first, std::move(fresh));
  }
  if (next == settled_->logs.end()) last_pruned_ = 0;
  return {};
}

void HeadIndex::set(std::int64_t id, Log log) {
  if (const Log* const former = find(id)) bytes_ -= memory_of(*former);
  const bool empty = log.complete && log.series.empty();
  if (!empty) bytes_ += memory_of(log);
  changed_[id] = empty ? nullptr : std::make_shared<const Log>(std::move(log));
}

void HeadIndex::settle() {
  if (changed_.empty()) return;
  Settled all{std::exchange(changed_, {}), {}};
  all.logs.insert(settled_->logs.begin(), settled_->logs.end());
  std::erase_if(all.logs, [](const auto& each) { return each.second == nullptr; });
  for (const auto& [id, log] : all.logs) {
    for (const std::int64_t key : log->tag_keys) all.by_tag.emplace_back(key, log.get());
  }
  std::ranges::sort(all.by_tag);
  settled_ = std::make_shared<const Settled>(std::move(all));
}

const HeadIndex::Log* HeadIndex::find(std::int64_t log) const {
  for (const Logs* const logs : {&changed_, &settled_->logs}) {
    if (const auto found = logs->find(log); found != logs->end()) return found->second.get();
  }
  return nullptr;
}

bool HeadIndex::add_authors(const TagCondition& condition, std::size_t most,
                            std::set<NodeId>& out) const {
  std::vector<std::int64_t> keys{kAnyTagKey};
  for (const std::string& value : condition.values)
    keys.push_back(storage::tag_key("", condition.key, value));
  const auto& by_tag = settled_->by_tag;
  for (const std::int64_t key : keys) {
    auto at =
        std::ranges::lower_bound(by_tag, key, {}, [](const auto& each) { return each.first; });
    for (; at != by_tag.end() && at->first == key && out.size() <= most; ++at)
      out.insert(at->second->node);
    for (const auto& [id, log] : changed_) {
      if (log != nullptr && std::ranges::binary_search(log->tag_keys, key)) out.insert(log->node);
    }
  }
  return out.size() <= most;
}

std::shared_ptr<const HeadIndex> SharedHeadIndex::get() const {
  const std::lock_guard lock(mutex_);
  return newest_;
}

Result<void> SharedHeadIndex::update(storage::Connection& db, bool prune) {
  const std::shared_ptr<const HeadIndex> former = get();
  HeadIndex index = former != nullptr ? *former : HeadIndex();
  // While this statement runs, all reads see one state of the database.
  DUNLIN_ASSIGN(storage::Statement snapshot, db.cached("SELECT 1 FROM meta"));
  DUNLIN_TRY(snapshot.step());
  DUNLIN_ASSIGN(const bool valid, index.catch_up(db));
  if (!valid) {
    index = {};
    DUNLIN_TRY(index.catch_up(db));
  }
  if (prune) DUNLIN_TRY(index.prune(db));
  const std::lock_guard lock(mutex_);
  newest_ = std::make_shared<const HeadIndex>(std::move(index));
  return {};
}

}  // namespace dunlin::series
