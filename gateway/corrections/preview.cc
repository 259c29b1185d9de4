#include "gateway/corrections/preview.h"

#include <algorithm>
#include <cmath>
#include <functional>
#include <optional>
#include <set>
#include <vector>

#include <fnmatch.h>

#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/core/log/repeat_marks.h"
#include "common/query/sql/case_check.h"
#include "common/query/sql/samples_table.h"
#include "common/query/sql/statement.h"
#include "common/query/sql/time_rewrite.h"
#include "common/series/corrections/corrector.h"
#include "common/series/rollups/summary_head.h"
#include "common/series/rollups/withheld.h"
#include "common/series/scan/segment_scan.h"
#include "gateway/corrections/rollup_chunks.h"
#include "gateway/corrections/word_ranges.h"

namespace dunlin::corrections {

namespace {

using SqlColumn = Correction::Column;

class Planner {
 public:
  Planner(Reader& reader, CorrectionRequest request)
      : reader_(reader),
        out_(std::move(request.correction)),
        prefixed_(request.prefixed),
        new_fields_(std::move(request.new_fields)) {}

  Result<Preview> run() {
    DUNLIN_TRY(reader_.scan(kCountTimeMax, std::bind_front(&Planner::read_names, this)));
    DUNLIN_TRY(check_action());
    DUNLIN_TRY(resolve_selection());
    DUNLIN_TRY(split_condition());
    DUNLIN_TRY(resolve_assignments());
    DUNLIN_TRY(use_columns(out_.condition));
    DUNLIN_TRY(refuse_former_devices());
    Preview preview;
    const auto count_all = [&](Snapshot& context) -> Result<void> {
      // The catalog's cache must not see a correction that ends before the catalog does.
      CorrectionSql sql;
      DUNLIN_TRY(sql.compile(out_));
      Corrector corrector(*context.db, *context.catalog, &sql);
      DUNLIN_TRY(find_heads(*context.catalog, corrector, preview));
      DUNLIN_TRY(find_untimed_heads(context, corrector, preview));
      return count(context, corrector, preview);
    };
    DUNLIN_TRY(reader_.scan(kCountTimeMax, count_all));
    if (!inexact_.empty() || !withheld_.empty()) return refusal_without_readings();
    if (!unchecked_.empty() && !out_.drops_streams())
      DUNLIN_TRY(reader_.scan(kCheckTimeMax, std::bind_front(&Planner::refuse_unchecked, this)));
    preview.correction = std::move(out_);
    return preview;
  }

 private:
  // Returns the name that the renames give to the readings that were written under `name`.
  static std::string present_name(std::string name, const Corrections& corrections) {
    for (const Correction& each : corrections) {
      if (each.action == Correction::Action::rename_stream && !each.undone &&
          std::ranges::binary_search(each.streams, name))
        name = each.new_name;
    }
    return name;
  }

  // Finds the streams, their columns and the devices.
  Result<void> read_names(Snapshot& context) {
    const auto& all = context.catalog->streams();
    std::set<std::string> found;
    for (const std::string& pattern : out_.streams) {
      const bool ends_warning =
          pattern == kRepeatMarks && out_.action == Correction::Action::remove;
      bool any = false;
      for (const auto& [name, stream] : all) {
        if ((is_internal_stream(name) && !ends_warning) ||
            (all.contains(pattern) ? name != pattern
                                   : ::fnmatch(pattern.c_str(), name.c_str(), 0) != 0))
          continue;
        any = true;
        found.insert(name);
      }
      // Whoever names entries, such as those of an import, may know only their first names.
      const std::string present = present_name(pattern, context.catalog->corrections());
      if (!out_.entries.empty() && present != pattern && all.contains(present)) {
        any = true;
        found.insert(present);
      }
      if (!any)
        return Error{Errc::invalid_argument, "there is no stream '" + pattern + "'", kNoSuchStream};
    }
    if (found.empty()) return refusal("name a stream");
    out_.streams.assign(found.begin(), found.end());
    std::set<const Catalog::Stream*> tables;
    for (const Catalog::Log& log : context.catalog->logs()) {
      for (const std::string& name : {log.name, log.node, log.log.node.to_string()})
        devices_[name].insert(log.log.node.to_string());
      for (const series::DeviceName& each : log.names) {
        if (context.catalog->present_name(each.name) != log.name) continue;
        devices_[each.name].insert(log.log.node.to_string());
        if (each.name != log.name) former_devices_[each.name] = log.name;
      }
      present_nodes_.insert(log.node);
      for (const auto& [id, shape] : *log.definitions) {
        if (!found.contains(shape->stream->name) || !tables.insert(shape->table).second) continue;
        tables_.push_back({shape->table->name, shape->table->columns});
        for (TableColumn& column : columns_of(*shape->table, prefixed_)) {
          const auto [known, fresh] = columns_.try_emplace(lower(column.name), column);
          TableColumn& first = known->second;
          first.mixed = first.mixed || first.kind != column.kind;
          first.one_name = first.one_name && first.declared == column.declared;
          if (first.type != column.type)
            first.type =
                first.mixed || first.type == "TEXT" || column.type == "TEXT" ? "NUMERIC" : "REAL";
        }
      }
    }
    return {};
  }

  const TableColumn* find(const std::string& name) const {
    const auto found = columns_.find(lower(name));
    return found == columns_.end() ? nullptr : &found->second;
  }
  // Takes the name in the stream first, and then the name in SQL. The case must match.
  const TableColumn* find_stored(const std::string& name) const {
    for (const auto& [key, column] : columns_) {
      if (!name.empty() && column.declared == name) return &column;
    }
    const TableColumn* const column = find(name);
    return column != nullptr && column->name == name && !column->declared.empty() ? column
                                                                                  : nullptr;
  }

  static Result<void> check_name(const std::string& name) {
    const auto is_control = [](unsigned char c) { return c < ' ' || c == 0x7f; };
    if (name.size() > kNameBytesMax || !is_utf8(name) || std::ranges::any_of(name, is_control))
      return refusal("a name has at most 128 bytes of printable UTF-8");
    if (name.empty() || is_internal_stream(name) || name == kDatabaseTag || name == kNanosField)
      return refusal("Dunlin keeps the name '" + name + "' for itself");
    return {};
  }

  Result<void> check_action() {
    const bool renames = out_.action == Correction::Action::rename_stream ||
                         out_.action == Correction::Action::rename_field;
    Correction selection = out_;
    selection.action = Correction::Action::remove;
    if (renames && !selection.drops_streams())
      return refusal("a stream or field is renamed for all devices, tags and times");
    if (out_.set.empty() != (renames || out_.action == Correction::Action::remove))
      return refusal("an update and the rename of a tag need values to set, and no other action");
    if (out_.new_name.empty() == renames ||
        out_.old_name.empty() == (out_.action == Correction::Action::rename_field))
      return refusal("a stream's rename takes a new name, and a field's also the old one");
    if (out_.action == Correction::Action::rename_stream) {
      if (out_.streams == std::vector{out_.new_name})
        return refusal("the stream has this name already");
      return check_name(out_.new_name);
    }
    if (out_.action != Correction::Action::rename_field) return {};
    const TableColumn* const from = find_stored(out_.old_name);
    if (from == nullptr) return refusal("the stream has no field or tag '" + out_.old_name + "'");
    out_.old_name = from->declared;
    if (out_.old_name == out_.new_name) return refusal("the field has this name already");
    const TableColumn* const to = find_stored(out_.new_name);
    if (to != nullptr && to != from) {
      if (to->kind != from->kind || to->mixed || from->mixed)
        return refusal("a tag and a field cannot be joined");
      out_.new_name = to->declared;
    }
    if (out_.old_name == kDatabaseTag || out_.old_name == kNanosField)
      return check_name(out_.old_name);
    return check_name(out_.new_name);
  }

  Result<void> resolve_selection() {
    if (out_.time_min > out_.time_max) return refusal("the time range ends before it begins");
    for (TagCondition& condition : out_.tags) {
      const TableColumn* const tag = find_stored(condition.key);
      if (const TableColumn* const similar = find(condition.key);
          tag == nullptr && similar != nullptr && similar->kind == SqlColumn::Kind::tag)
        return wrong_case(condition.key, {similar->declared});
      // Readings without a tag match the empty value, even if no reading has that tag.
      if (tag == nullptr && std::ranges::count(condition.values, "") > 0) continue;
      if (tag == nullptr || (tag->kind != SqlColumn::Kind::tag && !tag->mixed))
        return refusal("the stream has no tag '" + condition.key + "'");
      condition.key = tag->declared;
    }
    for (const std::string& device : out_.nodes) {
      if (!devices_.contains(device)) return refusal("no device '" + device + "' has readings");
    }
    select_devices(std::exchange(out_.nodes, {}));
    return {};
  }

  void select_devices(const std::vector<std::string>& names) {
    std::set<std::string> nodes;
    for (const std::string& name : names) {
      if (devices_.contains(name)) nodes.insert(devices_[name].begin(), devices_[name].end());
    }
    out_.nodes.assign(nodes.begin(), nodes.end());
  }

  // Returns the value of an expression that reads no column of the stream, or nothing.
  std::optional<Value> constant(const std::string& sql, const Words& words, std::size_t first,
                                std::size_t end, const char* type = nullptr) {
    // These operators bind less tightly than the comparison before the expression.
    static const std::set<std::string_view> kWeakOperators = {
        "<",    ">",  "=",      "!",     "is",      "in",     "not",     "like",   "and",
        "glob", "or", "regexp", "match", "between", "isnull", "notnull", "collate"};
    for (std::size_t i = first; i < end; ++i) {
      if (words[i].depth == words[first].depth && !words[i].quoted &&
          kWeakOperators.contains(words[i].text))
        return std::nullopt;
    }
    const std::string value = "(" + text_between(sql, words, first, end) + ")";
    const Result<Table> found = reader_.query(
        "SELECT " + (type == nullptr ? value : "CAST(" + value + " AS " + type + ")"));
    if (!found.ok() || found->rows.size() != 1) return std::nullopt;
    return found->rows[0][0];
  }

  // Narrows the time range by `time SIGN value`. Returns false unless the value is a number.
  bool narrow_time(const std::string& sign, const std::optional<Value>& value) {
    constexpr double kFar = 9e18;
    const auto* const integer = value ? std::get_if<std::int64_t>(&*value) : nullptr;
    const auto* const real = value ? std::get_if<double>(&*value) : nullptr;
    if (!integer && !real) return false;
    if (!(std::fabs(integer ? static_cast<double>(*integer) : *real) < kFar)) return false;
    const UtcMicros below = integer ? *integer : static_cast<UtcMicros>(std::floor(*real));
    const UtcMicros above = integer ? *integer : static_cast<UtcMicros>(std::ceil(*real));
    if (sign[0] != '<') out_.time_min = std::max(out_.time_min, sign == ">" ? below + 1 : above);
    if (sign[0] != '>') out_.time_max = std::min(out_.time_max, sign == "<" ? above - 1 : below);
    return true;
  }

  bool takes_time(const std::string& sql, const Words& words, const std::string& sign,
                  std::size_t rest) {
    if (!sign.empty()) return narrow_time(sign, constant(sql, words, rest, words.size()));
    std::size_t second = 2;
    while (second < words.size() && !(is(words, second, "and") && words[second].depth == 0))
      ++second;
    // If only the first half works, it does no harm beside the whole condition.
    return is(words, 1, "between") && second < words.size() &&
           narrow_time(">=", constant(sql, words, 2, second)) &&
           narrow_time("<=", constant(sql, words, second + 1, words.size()));
  }

  // Returns the texts that `column = ...`, `column IN (...)` or `column IS NULL` allows.
  std::optional<std::vector<std::string>> allowed_texts(const std::string& sql, const Words& words,
                                                        const std::string& sign, std::size_t rest) {
    if (words.size() == 3 && is(words, 1, "is") && is(words, 2, "null"))
      return std::vector<std::string>{""};
    const auto outside = [](const storage::Word& word) { return word.depth == 0; };
    const bool listed = is(words, 1, "in") && is(words, 2, "(") && words.size() > 4 &&
                        std::ranges::count_if(words, outside) == 4 && outside(words.back());
    std::vector<Value> values;
    if (listed && is(words, 3, "select")) {
      const Result<Table> found =
          reader_.query("WITH list(x) AS (" + text_between(sql, words, 3, words.size() - 1) +
                        ") SELECT DISTINCT CAST(x AS TEXT) FROM list");
      if (!found.ok() || found->truncated) return std::nullopt;
      for (const std::vector<Value>& row : found->rows) values.push_back(row[0]);
    } else if (listed || sign == "=" || sign == "==") {
      for (const auto& [first, end] : listed ? items_of(words, 3, words.size() - 1)
                                             : std::vector{std::pair(rest, words.size())}) {
        const std::optional<Value> value = constant(sql, words, first, end, "TEXT");
        if (!value) return std::nullopt;
        values.push_back(*value);
      }
    } else {
      return std::nullopt;
    }
    std::vector<std::string> texts;
    for (const Value& value : values) {
      const auto* const text = std::get_if<std::string>(&value);
      if (text != nullptr && !text->empty()) texts.push_back(*text);
    }
    return texts;
  }

  // Moves a part of the condition into the members that the index can use, if it fits there.
  bool takes(const std::string& sql) {
    const Words words = storage::words_of(sql);
    const TableColumn* const column = sql[0] == '\'' ? nullptr : find(words[0].text);
    if (column == nullptr || words.size() < 3) return false;
    std::string sign;
    std::size_t rest = 1;
    while (is(words, rest, "<") || is(words, rest, ">") || is(words, rest, "="))
      sign += words[rest++].text;
    if (!sign.empty() && !std::set<std::string>{"<", "<=", ">", ">=", "=", "=="}.contains(sign))
      return false;
    if (column->kind == SqlColumn::Kind::time) return takes_time(sql, words, sign, rest);
    const bool is_tag = column->kind == SqlColumn::Kind::tag && !column->mixed && column->one_name;
    const bool is_device = column->kind == SqlColumn::Kind::device && out_.nodes.empty();
    // The column `node` changes when a board is replaced, so the record must name the authors.
    const bool is_node = column->kind == SqlColumn::Kind::node && out_.nodes.empty();
    if (!is_tag && !is_device && !is_node) return false;
    std::optional<std::vector<std::string>> texts = allowed_texts(sql, words, sign, rest);
    if (texts && is_node)
      std::erase_if(*texts, [this](const std::string& id) { return !present_nodes_.contains(id); });
    if (texts && is_tag) out_.tags.push_back({column->declared, *texts});
    if (texts && !is_tag) select_devices(*texts);
    return texts && (is_tag || !out_.nodes.empty());
  }

  std::optional<Operand> operand_named(const std::string& name) const {
    using Holds = Operand::Holds;
    const TableColumn* const column = find(name);
    if (column == nullptr) return std::nullopt;
    if (column->kind == SqlColumn::Kind::time) return Operand::time_in("");
    if (column->type == "TEXT")
      return Operand{column->kind == SqlColumn::Kind::field ? Holds::text_field : Holds::text};
    const auto is_numeric = [&name](const Catalog::Column& each) {
      return each.has_numbers && !each.is_tag && lower(each.name) == name;
    };
    const auto hides_words = [&](const Catalog::Stream& table) {
      return std::ranges::any_of(table.columns, is_numeric);
    };
    return Operand{std::ranges::all_of(tables_, hides_words) ? Holds::number_field
                                                             : Holds::unknown};
  }

  // Checks an expression, and adds the conversions that its times need. The record stores those.
  Result<void> rewrite_expression(std::string& sql) const {
    const SqlOutline outline(without_interval_keywords(sql));
    for (const Catalog::Stream& table : tables_) DUNLIN_TRY(check_case(outline, table));
    Operands operands(outline, {}, [this](const std::string& table, auto, const std::string& name) {
      return table.empty() ? operand_named(name) : std::nullopt;
    });
    DUNLIN_ASSIGN(const RewrittenSql rewritten, rewrite_times(outline, operands, nullptr));
    sql = rewritten.statement.empty() ? outline.sql : rewritten.statement;
    return {};
  }

  Result<void> split_condition() {
    DUNLIN_TRY(rewrite_expression(out_.condition));
    for (const storage::Word& word : storage::words_of(out_.condition)) {
      if (word.depth < 0) return refusal("the condition closes a parenthesis that is not open");
    }
    const std::vector<std::string> all = conjuncts_of(out_.condition);
    if (all.empty() && !out_.condition.empty()) return refusal("the condition is empty");
    std::vector<std::string> left;
    for (const std::string& conjunct : all) {
      if (!takes(conjunct)) left.push_back(conjunct);
    }
    out_.condition.clear();
    for (const std::string& each : left)
      out_.condition +=
          left.size() == 1 ? each : (out_.condition.empty() ? "(" : " AND (") + each + ")";
    return {};
  }

  // Queries take a former name for the device. A stored condition does not, so `device <> 'old'`
  // would select more than the same query.
  Result<void> refuse_former_devices() const {
    if (std::ranges::count(out_.columns, SqlColumn::Kind::device, &SqlColumn::kind) == 0) return {};
    for (const auto& [former, present] : former_devices_) {
      if (out_.condition.find("'" + former + "'") != std::string::npos)
        return refusal("the device " + former + " is called " + present + " now; use that name");
    }
    return {};
  }

  Result<void> use(const TableColumn& column) {
    if (!column.one_name) {
      return refusal("the column " + column.name +
                     " shows fields whose names differ in case; join them with a rename first");
    }
    if (out_.column(column.name) != nullptr) return {};
    out_.columns.push_back(column);
    if (column.mixed) out_.columns.back().kind = SqlColumn::Kind::field;
    return {};
  }

  Result<void> use_columns(const std::string& sql) {
    const Words words = storage::words_of(sql);
    for (const storage::Word& word : words) {
      const TableColumn* const column =
          sql[word.begin] == '\'' ? nullptr : find(name_in(sql, word));
      if (column != nullptr) DUNLIN_TRY(use(*column));
    }
    return {};
  }

  Result<void> resolve_assignment(Correction::Assignment& each) {
    const TableColumn* column = find(each.column);
    const TableColumn* const stored = find_stored(each.column);
    if (column == nullptr || column->declared.empty()) column = stored;
    if (column != nullptr && column->name != each.column) {
      if (stored == nullptr) return wrong_case(each.column, {column->name});
      column = stored;
    }
    const TableColumn* const like =
        new_fields_.contains(each.column) ? find_stored(new_fields_.at(each.column)) : nullptr;
    const TableColumn fresh{{each.column, like ? SqlColumn::Kind::field : SqlColumn::Kind::tag,
                             each.column, like ? like->type : "TEXT"}};
    if (column == nullptr && (like || out_.action == Correction::Action::rename_tag) &&
        !find(each.column)) {
      DUNLIN_TRY(check_name(each.column));
      column = &fresh;
    }
    if (column == nullptr || column->declared == kNanosField || column->mixed) {
      return refusal("a correction can set a field or a tag of the stream, and " + each.column +
                     (column != nullptr && column->mixed ? " is both" : " is neither"));
    }
    each.column = column->name;
    DUNLIN_TRY(use(*column));
    const bool is_tag = column->kind == SqlColumn::Kind::tag;
    if (is_tag != out_.sets_tags()) return refusal("set tags and fields in separate statements");
    if (!is_tag && out_.action == Correction::Action::rename_tag)
      return refusal(each.column + " is a field, and not a tag");
    if (!is_tag) return use_columns(each.value);
    const Words words = storage::words_of(each.value);
    const std::optional<Value> text = constant(each.value, words, 0, words.size(), "TEXT");
    if (!text) return refusal("a tag can only be set to one text, such as 'kitchen', or to NULL");
    each.value = *text == Value() ? "" : std::get<std::string>(*text);
    return {};
  }

  Result<void> resolve_assignments() {
    for (Correction::Assignment& each : out_.set) {
      DUNLIN_TRY(rewrite_expression(each.value));
      DUNLIN_TRY(resolve_assignment(each));
      if (std::ranges::count(out_.set, each.column, &Correction::Assignment::column) > 1)
        return refusal(each.column + " is set twice");
    }
    return {};
  }

  // Makes the correction cover all that this node has, even from devices whose clocks are ahead.
  Result<void> find_heads(const Catalog& catalog, Corrector& corrector, Preview& preview) {
    constexpr std::size_t kListedMax = 100;
    constexpr UtcMicros kAheadMax = 2'000'000;
    std::map<std::string, std::int64_t> lags = std::exchange(out_.lags, {});
    if (out_.is_standing() || !out_.entries.empty()) return {};
    out_.written_before = out_.time - out_.time % 1000;
    std::multimap<UtcMicros, std::pair<LogId, Seq>, std::greater<>> ahead;
    for (const Catalog::Log& log : catalog.logs()) {
      const std::string node = log.log.node.to_string();
      const auto is_named = [this](const auto& definition) {
        return std::ranges::binary_search(out_.streams, definition.second->stream->name);
      };
      if (holds_tables(log.log.track) || std::ranges::none_of(*log.definitions, is_named) ||
          (!out_.nodes.empty() && std::ranges::count(out_.nodes, node) == 0))
        continue;
      DUNLIN_ASSIGN(const auto newest, corrector.newest_entry(log));
      const std::int64_t lag =
          out_.lags.size() < kListedMax ? std::max<std::int64_t>(lags[node], 0) : 0;
      if (lags[node] < 0 || newest.second > out_.written_before - lag + kAheadMax)
        preview.wrong_clocks.insert(log.name);
      preview.writers[log.log.node] = log.name;
      if (lag > 0) out_.lags[node] = lag;
      // An anchor may move these readings to after the correction.
      if (std::ranges::any_of(log.boots->by_number,
                              [](const auto& each) { return !each.second.anchored; }))
        out_.heads[log.log] = newest.first;
      if (newest.second >= out_.written_before - lag)
        ahead.emplace(newest.second, std::pair(log.log, newest.first));
    }
    // One fast clock can push the logical clocks of a whole fleet ahead, by up to a minute.
    // A clock beyond that must not move `written_before`, which would delete future readings.
    constexpr UtcMicros kPushedMax = 120'000'000;
    for (const auto& [clock, head] : ahead) {
      if (out_.heads.size() < kListedMax || clock - kPushedMax > out_.time) {
        out_.heads.insert(head);
      } else {
        out_.written_before = std::max(out_.written_before, clock + 1000);
      }
    }
    return {};
  }

  // Adds the logs to `heads` in which the correction selects readings without a time. Nothing else
  // can tell those readings from later ones.
  Result<void> find_untimed_heads(Snapshot& context, Corrector& corrector, Preview& preview) {
    if (out_.is_standing() || !out_.entries.empty() || out_.has_time_range()) return {};
    ScanFilter filter{
        .wanted = {.stream = {}, .columns = {}, .entries = true, .tags = true},
        .logs = [&](const Catalog::Log& log) { return preview.writers.contains(log.log.node); },
        .tags = {},
        .untimed = true};
    if (out_.streams.size() == 1) filter.wanted.stream = out_.streams.front();
    SegmentScan scan(context);
    DUNLIN_TRY(scan.start(std::move(filter)));
    while (true) {
      if (steady_now() < check_until_) reader_.restart_clock();
      DUNLIN_ASSIGN(const bool more, scan.next());
      if (!more) return {};
      const Catalog::Log& log = scan.log();
      const Catalog::Shape& shape = *scan.part().columns->shape;
      if (out_.heads.contains(log.log) ||
          !std::ranges::binary_search(out_.streams, shape.stream->name))
        continue;
      DUNLIN_ASSIGN(const std::size_t selected, corrector.count(step_for(shape), log, scan.part()));
      if (selected == 0) continue;
      DUNLIN_ASSIGN(const auto newest, corrector.newest_entry(log));
      out_.heads[log.log] = newest.first;
      preview.wrong_clocks.insert(log.name);
    }
  }

  Catalog::Step step_for(const Catalog::Shape& shape) const {
    Catalog::Step step = Catalog::Step::of(out_, shape.fields);
    if (out_.action == Correction::Action::rename_field) {
      step.fields.clear();
      for (const std::string& name : {out_.old_name, out_.new_name}) {
        const auto field = std::ranges::find(shape.fields, name, &Field::name);
        step.fields.push_back(
            field == shape.fields.end() ? -1 : static_cast<int>(field - shape.fields.begin()));
      }
    }
    return step;
  }

  Result<void> count(Snapshot& context, Corrector& corrector, Preview& preview) {
    // Streams share segments, so one scan of all is faster than a scan for each of very many.
    constexpr std::size_t kFewStreams = 64;
    const bool few = out_.streams.size() <= kFewStreams;
    const ScanFilter all{.wanted = {.stream = {}, .columns = {}, .entries = true, .tags = true},
                         .logs = [this](const Catalog::Log& log) { return selects_log(out_, log); },
                         .tags = {},
                         .timed = out_.has_time_range(),
                         .time_min = out_.time_min,
                         .time_max = out_.time_max};
    std::vector<ScanFilter> filters;
    for (const std::string& stream : out_.streams) {
      const auto found = context.catalog->streams().find(stream);
      if (found == context.catalog->streams().end()) continue;
      ScanFilter filter = all;
      filter.wanted.stream = stream;
      filter.tags = out_.tags;
      for (const Catalog::Column& column : found->second.columns) {
        filter.wanted.columns.push_back(
            column.name == out_.old_name ||
            std::ranges::count(out_.columns, column.name, &SqlColumn::declared) > 0);
      }
      DUNLIN_TRY(count_hours(context, corrector, filter, preview));
      filters.push_back(std::move(filter));
    }
    if (Preview of_target; out_.action == Correction::Action::rename_stream &&
                           !std::ranges::binary_search(out_.streams, out_.new_name))
      DUNLIN_TRY(count_hours(context, corrector, {.wanted = {.stream = out_.new_name}}, of_target));
    for (const ScanFilter& filter : joined_) {
      if (points_.empty() || (joined_.size() == 1 && !out_.sets_tags())) break;
      const Result<void> met = meet_raw_points(context, corrector, filter);
      if (!met.ok() && met.error().code != Errc::timeout) return met;
      if (!met.ok()) unchecked_.insert(*filter.wanted.stream);
    }
    if (!few) filters = {all};
    for (const ScanFilter& filter : filters) {
      preview.counted_all = preview.counted_all && !context.expired();
      if (preview.counted_all) DUNLIN_TRY(count_readings(context, corrector, filter, preview));
    }
    return {};
  }

  // The points of some entries may have merged into the rollups of another log.
  bool concerns_rollups(const Catalog::Log& log) const {
    const auto may_merge = [&log](const auto& each) {
      return each.first.node == log.log.node || log.stamp != 0;
    };
    return selects_log(out_, log) || std::ranges::any_of(out_.entries, may_merge);
  }

  Result<void> refuse_unchecked(Snapshot& context) const {
    const auto refuse = [this](const Catalog::Log& log, const Catalog::Stream& stream,
                               const storage::ChunkInfo&) -> Result<void> {
      if (!unchecked_.contains(stream.name) || !concerns_rollups(log)) return {};
      return Error{
          Errc::invalid_argument,
          "it takes too long to check whether the rollups of " + stream.name +
              " can follow this correction; try again, or select fewer streams, devices or times",
          "retention"};
    };
    return visit_rollups(context, out_.times(), refuse);
  }

  Result<void> count_readings(Snapshot& context, Corrector& corrector, const ScanFilter& filter,
                              Preview& preview) {
    SegmentScan scan(context);
    DUNLIN_TRY(scan.start(filter));
    while (preview.counted_all) {
      DUNLIN_ASSIGN(const bool more, scan.next());
      if (!more) break;
      preview.counted_all = !context.expired();
      const Catalog::Shape& shape = *scan.part().columns->shape;
      if (!std::ranges::binary_search(out_.streams, shape.stream->name)) continue;
      DUNLIN_ASSIGN(const std::size_t selected,
                    corrector.count(step_for(shape), scan.log(), scan.part()));
      preview.readings += selected;
    }
    return {};
  }

  Result<void> count_hours(Snapshot& context, Corrector& corrector, ScanFilter filter,
                           Preview& preview) {
    const std::string stream = *filter.wanted.stream;
    if (!context.catalog->streams().contains(stream)) return {};
    unchecked_.insert(stream);
    if (context.expired()) return {};
    const bool joins = out_.is_standing() || out_.sets_tags();
    std::erase_if(filter.tags,
                  [&](const TagCondition& tag) { return joins && out_.column(tag.key); });
    filter.rollups = true;
    filter.logs = [this](const Catalog::Log& log) { return concerns_rollups(log); };
    if (out_.action == Correction::Action::rename_stream || out_.sets_tags())
      joined_.push_back(filter);
    ChunkIndex index(context);
    DUNLIN_TRY(index.start(std::move(filter)));
    Result<void> counted = index.for_each_rollup([&](const Chunk& chunk,
                                                     const TaggedHours& each) -> Result<void> {
      const auto take = [&](Reach reached, const Tags& tags, const RolledHours::value_type& hour) {
        preview.summarised_hours += reached == Reach::all ? 1 : 0;
        if (joins && !tag_value(tags, kDatabaseTag).empty() &&
            meets_points(chunk, each.tags, tags, hour.second)) {
          joins_points_ = true;
          reached = Reach::some;
        }
        if (reached == Reach::some) inexact_.extend({hour.first, hour.first + kHourMicros - 1});
      };
      if (steady_now() < check_until_) reader_.restart_clock();
      return corrector.try_on_hours(step_for(*chunk.shape), chunk, each, take);
    });
    if (counted.ok()) counted = check_summaries(context, corrector, index.filter());
    if (counted.ok()) counted = check_archives(context, corrector, index);
    if (counted.ok()) unchecked_.erase(stream);
    if (counted.ok() || counted.error().code != Errc::timeout) return counted;
    preview.counted_all = false;
    return {};
  }

  // Finds the periods of withheld readings whose summaries cannot follow the correction.
  Result<void> check_summaries(Snapshot& context, Corrector& corrector, const ScanFilter& filter) {
    const auto check = [&](const PeriodSummary& each) -> Result<bool> {
      if (each.form == PeriodSummary::Form::raw) return true;
      DUNLIN_ASSIGN(
          const Reach reached,
          corrector.reach_in_period(out_, each.log, each.tags,
                                    {each.first, each.last, each.epoch, each.entries}, true));
      const auto places = std::bind_front(Catalog::totals_places, std::cref(each.shape.fields));
      const bool joins = out_.action == Correction::Action::rename_field &&
                         places(out_.new_name)[0] >= 0 &&
                         each.totals(places(out_.old_name)).count > 0;
      if (reached == Reach::some || joins) withheld_.extend({each.first, each.last});
      return true;
    };
    return SummaryScan(context).run(filter, true, check);
  }

  // Finds the hours that only a sink has, if the correction needs their readings.
  Result<void> check_archives(Snapshot& context, Corrector& corrector, ChunkIndex& index) {
    DUNLIN_ASSIGN(const bool raw_only, corrector.needs_readings(out_));
    const auto takes = [&](const Archive& each) {
      return each.takes(*index.filter().wanted.stream);
    };
    if (!raw_only || context.archives == nullptr || std::ranges::none_of(*context.archives, takes))
      return {};
    DUNLIN_ASSIGN(const auto gaps, index.gaps(out_.times()));
    for (const ChunkIndex::FoundGap& each : gaps) {
      const TimeSpan times = each.gap.times.intersection({0, kLatestUtc});
      if (each.gap.is_retention() && !times.empty())
        inexact_.extend({start_of_hour(times.first), start_of_hour(times.last) + kHourMicros - 1});
    }
    return {};
  }

  // Calls `take` for the raw readings of some times, each as a part of its own.
  using TakeReading =
      std::function<Result<void>(const Catalog::Log&, const SegmentRows::Part&, UtcMicros)>;
  Result<void> for_each_reading(Snapshot& context, ScanFilter filter, TimeSpan times,
                                const TakeReading& take) {
    filter.rollups = false;
    filter.timed = true;
    filter.time_min = times.first;
    filter.time_max = times.last;
    SegmentScan scan(context);
    DUNLIN_TRY(scan.start(std::move(filter)));
    while (true) {
      if (steady_now() < check_until_) reader_.restart_clock();
      DUNLIN_TRY(context.check_time());
      DUNLIN_ASSIGN(const bool more, scan.next());
      if (!more) return {};
      for (SegmentRows::Part one = scan.part(); one.begin < scan.part().end; ++one.begin) {
        one.end = one.begin + 1;
        const std::optional<UtcMicros> time = one.time(one.begin);
        if (time && times.contains(*time)) DUNLIN_TRY(take(scan.log(), one, *time));
      }
    }
  }

  std::uint64_t target_of(const Catalog::Log& log, const Catalog::Shape& shape,
                          const Tags& tags) const {
    const bool one_stream = out_.action == Correction::Action::rename_stream;
    return series_hash(log.node + (one_stream ? "" : shape.stream->name), tags);
  }

  // Finds the raw points that would get among the rollups of another series, and so become late.
  Result<void> meet_raw_points(Snapshot& context, Corrector& corrector, ScanFilter filter) {
    filter.wanted.columns.clear();
    const auto meet = [&](const Catalog::Log& log, const SegmentRows::Part& one,
                          UtcMicros time) -> Result<void> {
      const Catalog::Shape& shape = *one.columns->shape;
      Tags tags = one.columns->tags(one.begin);
      const std::uint64_t source = series_hash(shape.stream->name, tags);
      DUNLIN_ASSIGN(const std::size_t selected,
                    out_.sets_tags() ? corrector.count(step_for(shape), log, one) : 0);
      if (selected > 0) tags = tags_after(out_, std::move(tags));
      const std::uint64_t target = target_of(log, shape, tags);
      for (std::size_t i = 0; i < std::min(shape.fields.size(), one.columns->fields.size()); ++i) {
        const auto sources = points_.find({target, shape.fields[i].name});
        if (sources == points_.end() || one.columns->fields[i].tag(one.begin) == CellTag::missing ||
            !has_other_source(sources->second, source, {time, time}))
          continue;
        joins_points_ = true;
        inexact_.extend({start_of_hour(time), start_of_hour(time) + kHourMicros - 1});
      }
      return {};
    };
    return for_each_reading(context, std::move(filter), point_times_, meet);
  }

  using Sources = std::map<std::uint64_t, std::vector<TimeSpan>>;
  static bool has_other_source(const Sources& sources, std::uint64_t own, TimeSpan times) {
    return std::ranges::any_of(sources, [&](const auto& each) {
      return each.first != own &&
             std::ranges::any_of(each.second, std::bind_front(&TimeSpan::overlaps, times));
    });
  }

  // Returns whether an hour of points gets among the rollups of another series. Its points would
  // have to replace those of the same times.
  bool meets_points(const Chunk& chunk, const Tags& before, const Tags& after,
                    const RolledHour& hour) {
    const std::uint64_t source = series_hash(chunk.shape->stream->name, before);
    const std::uint64_t target = target_of(*chunk.log, *chunk.shape, after);
    const TimeSpan times = hour.times();
    point_times_.extend(times);
    bool meets = false;
    for (const auto& [field, rollups] : hour.fields) {
      if (field >= chunk.shape->fields.size()) continue;
      auto& sources = points_[{target, chunk.shape->fields[field].name}];
      meets = meets || has_other_source(sources, source, times);
      std::vector<TimeSpan>& own = sources[source];
      if (own.empty() || !own.back().overlaps({times.first - kHourMicros, times.last}))
        own.emplace_back();
      own.back().extend(times);
    }
    return meets;
  }

  std::string way_out(const std::string& first_raw) const {
    if (joins_points_) return "first delete these hours in one of the series that it joins";
    if (!out_.entries.empty())
      return "their totals also count other writes, so delete whole hours of UTC by time and tag";
    if (out_.action == Correction::Action::rename_field)
      return "first set one of the two fields to NULL in these hours";
    return "limit it to the times from " + first_raw +
           " on, or delete whole hours of UTC by time, tag, device and field";
  }

  Error refusal_without_readings() const {
    TimeSpan times = inexact_;
    times.extend(withheld_);
    const std::string end = utc_second_text(times.last + 1);
    return {Errc::invalid_argument,
            "this correction needs raw readings between " + utc_second_text(times.first) + " and " +
                end +
                (inexact_.empty() ? ", which devices withhold; run `dunlin reading fetch`, or "
                                  : ", which retention has deleted; ") +
                way_out(end),
            "retention"};
  }

  Reader& reader_;
  Correction out_;
  TimeSpan inexact_;   // covers the hours whose rollups or sinks cannot follow the correction
  TimeSpan withheld_;  // covers the periods whose summaries cannot
  bool joins_points_ = false;
  std::set<std::string> unchecked_;  // streams for whose rollups the time has not sufficed
  const Instant check_until_ = steady_now() + kCheckTimeMax;
  // The times of the rollups of points: by their new series, their field, and their old series.
  std::map<std::pair<std::uint64_t, std::string>, Sources> points_;
  TimeSpan point_times_;            // covers them
  std::vector<ScanFilter> joined_;  // the streams in which the correction may join series
  const bool prefixed_;
  const std::map<std::string, std::string> new_fields_;
  std::vector<Catalog::Stream> tables_;
  std::map<std::string, TableColumn> columns_;            // by their names in lower case
  std::map<std::string, std::set<std::string>> devices_;  // the authors for each name and id
  std::map<std::string, std::string> former_devices_;     // the present name for each former one
  std::set<std::string> present_nodes_;                   // the values of the column `node`
};

}  // namespace

Result<Preview> preview_correction(Reader& reader, CorrectionRequest request) {
  return Planner(reader, std::move(request)).run();
}

}  // namespace dunlin::corrections
