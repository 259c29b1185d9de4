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

// The names that a request may use: the columns of its streams, and the devices. It keeps copies,
// so it may outlive the catalog.
class KnownNames {
 public:
  // Replaces the wildcards in the request's streams, and learns the names. Returns
  // `invalid_argument` if a stream is unknown.
  Result<void> read(const Catalog& catalog, CorrectionRequest& request);

  // Takes the name in SQL, in any case. Both functions return null for an unknown name.
  const TableColumn* find(const std::string& name) const;
  // Takes the name in the stream first, and then the name in SQL. The case must match.
  const TableColumn* find_stored(const std::string& name) const;
  // Checks an expression, and adds the conversions that its times need. The record stores those.
  Result<void> rewrite_expression(std::string& sql) const;

  bool has_device(const std::string& name_or_id) const { return devices_.contains(name_or_id); }
  // Returns whether the column `node` has this value.
  bool is_present_node(const std::string& id) const { return present_nodes_.contains(id); }
  // Returns the sorted ids of the nodes that have written as these devices. Skips unknown ones.
  std::vector<std::string> authors_of(const std::vector<std::string>& devices) const;
  // Queries take a former name for the device. A stored condition does not, so `device <> 'old'`
  // would select more than the same query.
  Result<void> refuse_former_devices(const Correction& correction) const;

 private:
  void add_device(const Catalog& catalog, const Catalog::Log& log);
  void add_table(const Catalog::Stream& table, bool prefixed);
  std::optional<Operand> operand_named(const std::string& name) const;

  std::vector<Catalog::Stream> tables_;
  std::map<std::string, TableColumn> columns_;            // by their names in lower case
  std::map<std::string, std::set<std::string>> devices_;  // the authors for each name and id
  std::map<std::string, std::string> former_devices_;     // the present name for each former one
  std::set<std::string> present_nodes_;                   // the values of the column `node`
};

namespace {

// Returns the name that the renames give to the readings that were written under `name`.
std::string renamed_stream(std::string name, const Corrections& corrections) {
  for (const Correction& each : corrections) {
    if (each.action == Correction::Action::rename_stream && !each.undone &&
        std::ranges::binary_search(each.streams, name))
      name = each.new_name;
  }
  return name;
}

// Returns the streams that a correction names, perhaps with wildcards.
Result<std::set<std::string>> streams_named(const Catalog& catalog, const Correction& correction) {
  const auto& all = catalog.streams();
  std::set<std::string> found;
  for (const std::string& pattern : correction.streams) {
    const bool ends_warning =
        pattern == kRepeatMarks && correction.action == Correction::Action::remove;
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
    const std::string present = renamed_stream(pattern, catalog.corrections());
    if (!correction.entries.empty() && present != pattern && all.contains(present)) {
      any = true;
      found.insert(present);
    }
    if (!any)
      return Error{Errc::invalid_argument, "there is no stream '" + pattern + "'", kNoSuchStream};
  }
  if (found.empty()) return refusal("name a stream");
  return found;
}

}  // namespace

Result<void> KnownNames::read(const Catalog& catalog, CorrectionRequest& request) {
  DUNLIN_ASSIGN(const std::set<std::string> found, streams_named(catalog, request.correction));
  request.correction.streams.assign(found.begin(), found.end());
  std::set<const Catalog::Stream*> tables;
  for (const Catalog::Log& log : catalog.logs()) {
    add_device(catalog, log);
    for (const auto& [id, shape] : *log.definitions) {
      if (found.contains(shape->stream->name) && tables.insert(shape->table).second)
        add_table(*shape->table, request.prefixed);
    }
  }
  return {};
}

void KnownNames::add_device(const Catalog& catalog, const Catalog::Log& log) {
  for (const std::string& name : {log.name, log.node, log.log.node.to_string()})
    devices_[name].insert(log.log.node.to_string());
  for (const series::DeviceName& each : log.names) {
    if (catalog.present_name(each.name) != log.name) continue;
    devices_[each.name].insert(log.log.node.to_string());
    if (each.name != log.name) former_devices_[each.name] = log.name;
  }
  present_nodes_.insert(log.node);
}

void KnownNames::add_table(const Catalog::Stream& table, bool prefixed) {
  tables_.push_back({table.name, table.columns});
  for (TableColumn& column : columns_of(table, prefixed)) {
    const auto [known, fresh] = columns_.try_emplace(lower(column.name), column);
    TableColumn& first = known->second;
    first.mixed = first.mixed || first.kind != column.kind;
    first.one_name = first.one_name && first.declared == column.declared;
    if (first.type != column.type)
      first.type =
          first.mixed || first.type == "TEXT" || column.type == "TEXT" ? "NUMERIC" : "REAL";
  }
}

const TableColumn* KnownNames::find(const std::string& name) const {
  const auto found = columns_.find(lower(name));
  return found == columns_.end() ? nullptr : &found->second;
}

const TableColumn* KnownNames::find_stored(const std::string& name) const {
  for (const auto& [key, column] : columns_) {
    if (!name.empty() && column.declared == name) return &column;
  }
  const TableColumn* const column = find(name);
  return column != nullptr && column->name == name && !column->declared.empty() ? column : nullptr;
}

std::optional<Operand> KnownNames::operand_named(const std::string& name) const {
  using Holds = Operand::Holds;
  const TableColumn* const column = find(name);
  if (column == nullptr) return std::nullopt;
  if (column->kind == Correction::Column::Kind::time) return Operand::time_in("");
  if (column->type == "TEXT")
    return Operand{column->kind == Correction::Column::Kind::field ? Holds::text_field
                                                                   : Holds::text};
  const auto is_numeric = [&name](const Catalog::Column& each) {
    return each.has_numbers && !each.is_tag && lower(each.name) == name;
  };
  const auto hides_words = [&](const Catalog::Stream& table) {
    return std::ranges::any_of(table.columns, is_numeric);
  };
  return Operand{std::ranges::all_of(tables_, hides_words) ? Holds::number_field : Holds::unknown};
}

Result<void> KnownNames::rewrite_expression(std::string& sql) const {
  const SqlOutline outline(without_interval_keywords(sql));
  for (const Catalog::Stream& table : tables_) DUNLIN_TRY(check_case(outline, table));
  Operands operands(outline, {}, [this](const std::string& table, auto, const std::string& name) {
    return table.empty() ? operand_named(name) : std::nullopt;
  });
  DUNLIN_ASSIGN(const RewrittenSql rewritten, rewrite_times(outline, operands, nullptr));
  sql = rewritten.statement.empty() ? outline.sql : rewritten.statement;
  return {};
}

std::vector<std::string> KnownNames::authors_of(const std::vector<std::string>& devices) const {
  std::set<std::string> nodes;
  for (const std::string& name : devices) {
    const auto found = devices_.find(name);
    if (found != devices_.end()) nodes.insert(found->second.begin(), found->second.end());
  }
  return {nodes.begin(), nodes.end()};
}

Result<void> KnownNames::refuse_former_devices(const Correction& correction) const {
  if (std::ranges::count(correction.columns, Correction::Column::Kind::device,
                         &Correction::Column::kind) == 0)
    return {};
  for (const auto& [former, present] : former_devices_) {
    if (correction.condition.find("'" + former + "'") != std::string::npos)
      return refusal("the device " + former + " is called " + present + " now; use that name");
  }
  return {};
}

// Returns the value of the words from `first` up to `end`, cast to `type` if that is given. Returns
// nothing if they read a column of the stream.
std::optional<Value> constant_value(Reader& reader, const std::string& sql, const Words& words,
                                    std::size_t first, std::size_t end, const char* type = nullptr);

// Checks the correction's condition, and moves its parts that test tags, devices and the time into
// the members that the index can use.
Result<void> split_condition(Reader& reader, const KnownNames& names, Correction& correction);

namespace {

class ConditionSplitter {
 public:
  ConditionSplitter(Reader& reader, const KnownNames& names, Correction& out)
      : reader_(reader), names_(names), out_(out) {}

  // Moves a part of the condition into the members that the index can use, if it fits there.
  bool takes(const std::string& sql) {
    const Words words = storage::words_of(sql);
    const TableColumn* const column = sql[0] == '\'' ? nullptr : names_.find(words[0].text);
    if (column == nullptr || words.size() < 3) return false;
    std::string sign;
    std::size_t rest = 1;
    while (is(words, rest, "<") || is(words, rest, ">") || is(words, rest, "="))
      sign += words[rest++].text;
    if (!sign.empty() && !std::set<std::string>{"<", "<=", ">", ">=", "=", "=="}.contains(sign))
      return false;
    if (column->kind == Correction::Column::Kind::time) return takes_time(sql, words, sign, rest);
    const bool is_tag =
        column->kind == Correction::Column::Kind::tag && !column->mixed && column->one_name;
    const bool is_device = column->kind == Correction::Column::Kind::device && out_.nodes.empty();
    // The column `node` changes when a board is replaced, so the record must name the authors.
    const bool is_node = column->kind == Correction::Column::Kind::node && out_.nodes.empty();
    if (!is_tag && !is_device && !is_node) return false;
    std::optional<std::vector<std::string>> texts = allowed_texts(sql, words, sign, rest);
    if (texts && is_node)
      std::erase_if(*texts, [this](const std::string& id) { return !names_.is_present_node(id); });
    if (texts && is_tag) out_.tags.push_back({column->declared, *texts});
    if (texts && !is_tag) out_.nodes = names_.authors_of(*texts);
    return texts && (is_tag || !out_.nodes.empty());
  }

 private:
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
    if (!sign.empty())
      return narrow_time(sign, constant_value(reader_, sql, words, rest, words.size()));
    std::size_t second = 2;
    while (second < words.size() && !(is(words, second, "and") && words[second].depth == 0))
      ++second;
    // If only the first half works, it does no harm beside the whole condition.
    return is(words, 1, "between") && second < words.size() &&
           narrow_time(">=", constant_value(reader_, sql, words, 2, second)) &&
           narrow_time("<=", constant_value(reader_, sql, words, second + 1, words.size()));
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
        const std::optional<Value> value = constant_value(reader_, sql, words, first, end, "TEXT");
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

  Reader& reader_;
  const KnownNames& names_;
  Correction& out_;
};

}  // namespace

std::optional<Value> constant_value(Reader& reader, const std::string& sql, const Words& words,
                                    std::size_t first, std::size_t end, const char* type) {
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
  const Result<Table> found =
      reader.query("SELECT " + (type == nullptr ? value : "CAST(" + value + " AS " + type + ")"));
  if (!found.ok() || found->rows.size() != 1) return std::nullopt;
  return found->rows[0][0];
}

Result<void> split_condition(Reader& reader, const KnownNames& names, Correction& correction) {
  DUNLIN_TRY(names.rewrite_expression(correction.condition));
  for (const storage::Word& word : storage::words_of(correction.condition)) {
    if (word.depth < 0) return refusal("the condition closes a parenthesis that is not open");
  }
  const std::vector<std::string> all = conjuncts_of(correction.condition);
  if (all.empty() && !correction.condition.empty()) return refusal("the condition is empty");
  ConditionSplitter splitter(reader, names, correction);
  std::vector<std::string> left;
  for (const std::string& conjunct : all) {
    if (!splitter.takes(conjunct)) left.push_back(conjunct);
  }
  correction.condition.clear();
  for (const std::string& each : left)
    correction.condition +=
        left.size() == 1 ? each : (correction.condition.empty() ? "(" : " AND (") + each + ")";
  return {};
}

// Checks a request, and returns its correction with the names that are stored. It lacks only what
// find_heads() adds. Errors: `invalid_argument` with a message for the user, and those of the
// reader.
Result<Correction> complete_request(Reader& reader, CorrectionRequest request);

namespace {

Result<void> check_name(const std::string& name) {
  const auto is_control = [](unsigned char c) { return c < ' ' || c == 0x7f; };
  if (name.size() > kNameBytesMax || !is_utf8(name) || std::ranges::any_of(name, is_control))
    return refusal("a name has at most 128 bytes of printable UTF-8");
  if (name.empty() || is_internal_stream(name) || name == kDatabaseTag || name == kNanosField)
    return refusal("Dunlin keeps the name '" + name + "' for itself");
  return {};
}

Result<void> check_action(const KnownNames& names, Correction& out) {
  const bool renames = out.action == Correction::Action::rename_stream ||
                       out.action == Correction::Action::rename_field;
  Correction selection = out;
  selection.action = Correction::Action::remove;
  if (renames && !selection.drops_streams())
    return refusal("a stream or field is renamed for all devices, tags and times");
  if (out.set.empty() != (renames || out.action == Correction::Action::remove))
    return refusal("an update and the rename of a tag need values to set, and no other action");
  if (out.new_name.empty() == renames ||
      out.old_name.empty() == (out.action == Correction::Action::rename_field))
    return refusal("a stream's rename takes a new name, and a field's also the old one");
  if (out.action == Correction::Action::rename_stream) {
    if (out.streams == std::vector{out.new_name})
      return refusal("the stream has this name already");
    return check_name(out.new_name);
  }
  if (out.action != Correction::Action::rename_field) return {};
  const TableColumn* const from = names.find_stored(out.old_name);
  if (from == nullptr) return refusal("the stream has no field or tag '" + out.old_name + "'");
  out.old_name = from->declared;
  if (out.old_name == out.new_name) return refusal("the field has this name already");
  const TableColumn* const to = names.find_stored(out.new_name);
  if (to != nullptr && to != from) {
    if (to->kind != from->kind || to->mixed || from->mixed)
      return refusal("a tag and a field cannot be joined");
    out.new_name = to->declared;
  }
  if (out.old_name == kDatabaseTag || out.old_name == kNanosField) return check_name(out.old_name);
  return check_name(out.new_name);
}

Result<void> resolve_selection(const KnownNames& names, Correction& out) {
  if (out.time_min > out.time_max) return refusal("the time range ends before it begins");
  for (TagCondition& condition : out.tags) {
    const TableColumn* const tag = names.find_stored(condition.key);
    if (const TableColumn* const similar = names.find(condition.key);
        tag == nullptr && similar != nullptr && similar->kind == Correction::Column::Kind::tag)
      return wrong_case(condition.key, {similar->declared});
    // Readings without a tag match the empty value, even if no reading has that tag.
    if (tag == nullptr && std::ranges::count(condition.values, "") > 0) continue;
    if (tag == nullptr || (tag->kind != Correction::Column::Kind::tag && !tag->mixed))
      return refusal("the stream has no tag '" + condition.key + "'");
    condition.key = tag->declared;
  }
  for (const std::string& device : out.nodes) {
    if (!names.has_device(device)) return refusal("no device '" + device + "' has readings");
  }
  out.nodes = names.authors_of(out.nodes);
  return {};
}

Result<void> use_column(const TableColumn& column, Correction& out) {
  if (!column.one_name) {
    return refusal("the column " + column.name +
                   " shows fields whose names differ in case; join them with a rename first");
  }
  if (out.column(column.name) != nullptr) return {};
  out.columns.push_back(column);
  if (column.mixed) out.columns.back().kind = Correction::Column::Kind::field;
  return {};
}

Result<void> use_columns(const std::string& sql, const KnownNames& names, Correction& out) {
  const Words words = storage::words_of(sql);
  for (const storage::Word& word : words) {
    const TableColumn* const column =
        sql[word.begin] == '\'' ? nullptr : names.find(name_in(sql, word));
    if (column != nullptr) DUNLIN_TRY(use_column(*column, out));
  }
  return {};
}

Result<void> resolve_assignment(Reader& reader, const KnownNames& names, CorrectionRequest& request,
                                Correction::Assignment& each) {
  Correction& out = request.correction;
  const TableColumn* column = names.find(each.column);
  const TableColumn* const stored = names.find_stored(each.column);
  if (column == nullptr || column->declared.empty()) column = stored;
  if (column != nullptr && column->name != each.column) {
    if (stored == nullptr) return wrong_case(each.column, {column->name});
    column = stored;
  }
  const TableColumn* const like = request.new_fields.contains(each.column)
                                      ? names.find_stored(request.new_fields.at(each.column))
                                      : nullptr;
  const TableColumn fresh{{each.column,
                           like ? Correction::Column::Kind::field : Correction::Column::Kind::tag,
                           each.column, like ? like->type : "TEXT"}};
  if (column == nullptr && (like || out.action == Correction::Action::rename_tag) &&
      !names.find(each.column)) {
    DUNLIN_TRY(check_name(each.column));
    column = &fresh;
  }
  if (column == nullptr || column->declared == kNanosField || column->mixed) {
    return refusal("a correction can set a field or a tag of the stream, and " + each.column +
                   (column != nullptr && column->mixed ? " is both" : " is neither"));
  }
  each.column = column->name;
  DUNLIN_TRY(use_column(*column, out));
  const bool is_tag = column->kind == Correction::Column::Kind::tag;
  if (is_tag != out.sets_tags()) return refusal("set tags and fields in separate statements");
  if (!is_tag && out.action == Correction::Action::rename_tag)
    return refusal(each.column + " is a field, and not a tag");
  if (!is_tag) return use_columns(each.value, names, out);
  const Words words = storage::words_of(each.value);
  const std::optional<Value> text =
      constant_value(reader, each.value, words, 0, words.size(), "TEXT");
  if (!text) return refusal("a tag can only be set to one text, such as 'kitchen', or to NULL");
  each.value = *text == Value() ? "" : std::get<std::string>(*text);
  return {};
}

Result<void> resolve_assignments(Reader& reader, const KnownNames& names,
                                 CorrectionRequest& request) {
  Correction& out = request.correction;
  for (Correction::Assignment& each : out.set) {
    DUNLIN_TRY(names.rewrite_expression(each.value));
    DUNLIN_TRY(resolve_assignment(reader, names, request, each));
    if (std::ranges::count(out.set, each.column, &Correction::Assignment::column) > 1)
      return refusal(each.column + " is set twice");
  }
  return {};
}

}  // namespace

Result<Correction> complete_request(Reader& reader, CorrectionRequest request) {
  KnownNames names;
  const auto read_names = [&](Snapshot& context) { return names.read(*context.catalog, request); };
  DUNLIN_TRY(reader.scan(kCountTimeMax, read_names));
  Correction& out = request.correction;
  DUNLIN_TRY(check_action(names, out));
  DUNLIN_TRY(resolve_selection(names, out));
  DUNLIN_TRY(split_condition(reader, names, out));
  DUNLIN_TRY(resolve_assignments(reader, names, request));
  DUNLIN_TRY(use_columns(out.condition, names, out));
  DUNLIN_TRY(names.refuse_former_devices(out));
  return std::move(out);
}

// A correction that is tried on one snapshot before it is saved.
struct DryRun {
  const Correction& correction;
  Reader& reader;
  Snapshot& context;
  Corrector& corrector;  // has the correction's compiled SQL
  Instant check_until;

  // Restarts the reader's time limit, until `check_until`. Checks call it, and counts do not.
  void extend_time() const;
  // Returns the places of the correction's names in a schema.
  Catalog::Step step_for(const Catalog::Shape& shape) const;
};

void DryRun::extend_time() const {
  if (steady_now() < check_until) reader.restart_clock();
}

Catalog::Step DryRun::step_for(const Catalog::Shape& shape) const {
  Catalog::Step step = Catalog::Step::of(correction, shape.fields);
  if (correction.action == Correction::Action::rename_field) {
    step.fields.clear();
    for (const std::string& name : {correction.old_name, correction.new_name}) {
      const auto field = std::ranges::find(shape.fields, name, &Field::name);
      step.fields.push_back(
          field == shape.fields.end() ? -1 : static_cast<int>(field - shape.fields.begin()));
    }
  }
  return step;
}

// Makes the correction cover all that this node has, even from devices whose clocks are wrong. Sets
// its `written_before`, `lags` and `heads`, and the preview's `writers` and `wrong_clocks`. `run`
// must try `preview.correction`.
Result<void> find_heads(const DryRun& run, Preview& preview);

namespace {

// Finds the heads of the logs whose clocks are ahead, or may yet be corrected.
Result<void> find_timed_heads(const Catalog& catalog, Corrector& corrector, Preview& preview) {
  Correction& out = preview.correction;
  constexpr std::size_t kListedMax = 100;
  constexpr UtcMicros kAheadMax = 2'000'000;
  std::map<std::string, std::int64_t> lags = std::exchange(out.lags, {});
  if (out.is_standing() || !out.entries.empty()) return {};
  out.written_before = out.time - out.time % 1000;
  std::multimap<UtcMicros, std::pair<LogId, Seq>, std::greater<>> ahead;
  for (const Catalog::Log& log : catalog.logs()) {
    const std::string node = log.log.node.to_string();
    const auto is_named = [&out](const auto& definition) {
      return std::ranges::binary_search(out.streams, definition.second->stream->name);
    };
    if (holds_tables(log.log.track) || std::ranges::none_of(*log.definitions, is_named) ||
        (!out.nodes.empty() && std::ranges::count(out.nodes, node) == 0))
      continue;
    DUNLIN_ASSIGN(const auto newest, corrector.newest_entry(log));
    const std::int64_t lag =
        out.lags.size() < kListedMax ? std::max<std::int64_t>(lags[node], 0) : 0;
    if (lags[node] < 0 || newest.second > out.written_before - lag + kAheadMax)
      preview.wrong_clocks.insert(log.name);
    preview.writers[log.log.node] = log.name;
    if (lag > 0) out.lags[node] = lag;
    // An anchor may move these readings to after the correction.
    if (std::ranges::any_of(log.boots->by_number,
                            [](const auto& each) { return !each.second.anchored; }))
      out.heads[log.log] = newest.first;
    if (newest.second >= out.written_before - lag)
      ahead.emplace(newest.second, std::pair(log.log, newest.first));
  }
  // One fast clock can push the logical clocks of a whole fleet ahead, by up to a minute.
  // A clock beyond that must not move `written_before`, which would delete future readings.
  constexpr UtcMicros kPushedMax = 120'000'000;
  for (const auto& [clock, head] : ahead) {
    if (out.heads.size() < kListedMax || clock - kPushedMax > out.time) {
      out.heads.insert(head);
    } else {
      out.written_before = std::max(out.written_before, clock + 1000);
    }
  }
  return {};
}

// Adds the logs to `heads` in which the correction selects readings without a time. Nothing else
// can tell those readings from later ones.
Result<void> find_untimed_heads(const DryRun& run, Preview& preview) {
  Correction& out = preview.correction;
  if (out.is_standing() || !out.entries.empty() || out.has_time_range()) return {};
  ScanFilter filter{
      .wanted = {.stream = {}, .columns = {}, .entries = true, .tags = true},
      .logs = [&](const Catalog::Log& log) { return preview.writers.contains(log.log.node); },
      .tags = {},
      .untimed = true};
  if (out.streams.size() == 1) filter.wanted.stream = out.streams.front();
  SegmentScan scan(run.context);
  DUNLIN_TRY(scan.start(std::move(filter)));
  while (true) {
    run.extend_time();
    DUNLIN_ASSIGN(const bool more, scan.next());
    if (!more) return {};
    const Catalog::Log& log = scan.log();
    const Catalog::Shape& shape = *scan.part().columns->shape;
    if (out.heads.contains(log.log) || !std::ranges::binary_search(out.streams, shape.stream->name))
      continue;
    DUNLIN_ASSIGN(const std::size_t selected,
                  run.corrector.count(run.step_for(shape), log, scan.part()));
    if (selected == 0) continue;
    DUNLIN_ASSIGN(const auto newest, run.corrector.newest_entry(log));
    out.heads[log.log] = newest.first;
    preview.wrong_clocks.insert(log.name);
  }
}

}  // namespace

Result<void> find_heads(const DryRun& run, Preview& preview) {
  DUNLIN_TRY(find_timed_heads(*run.context.catalog, run.corrector, preview));
  return find_untimed_heads(run, preview);
}

// Finds the points that a correction would put among the rollups of another series. They would have
// to replace the points of the same times, which a rollup no longer has.
class JoinedPoints {
 public:
  // `correction` must outlive this.
  explicit JoinedPoints(const Correction& correction) : correction_(correction) {}

  // Notes an hour of points, with its tags before and after the correction. Returns whether it gets
  // among the hours of another series that were noted before.
  bool add_hour(const Chunk& chunk, const Tags& before, const Tags& after, const RolledHour& hour);
  bool has_hours() const { return !points_.empty(); }
  // Finds the raw points that would get among the noted hours of another series, and so become
  // late. Extends `hours` by theirs.
  Result<void> meet_raw_points(const DryRun& run, ScanFilter filter, TimeSpan& hours);
  // Returns whether either function has found such points.
  bool have_met() const { return have_met_; }

 private:
  using Sources = std::map<std::uint64_t, std::vector<TimeSpan>>;

  static bool has_other_source(const Sources& sources, std::uint64_t own, TimeSpan times);
  std::uint64_t target_of(const Catalog::Log& log, const Catalog::Shape& shape,
                          const Tags& tags) const;

  const Correction& correction_;
  // The times of the rollups of points: by their new series, their field, and their old series.
  std::map<std::pair<std::uint64_t, std::string>, Sources> points_;
  TimeSpan point_times_;  // covers them
  bool have_met_ = false;
};

namespace {

// Calls `take` for the raw readings of some times, each as a part of its own.
using TakeReading =
    std::function<Result<void>(const Catalog::Log&, const SegmentRows::Part&, UtcMicros)>;
Result<void> for_each_reading(const DryRun& run, ScanFilter filter, TimeSpan times,
                              const TakeReading& take) {
  filter.rollups = false;
  filter.timed = true;
  filter.time_min = times.first;
  filter.time_max = times.last;
  SegmentScan scan(run.context);
  DUNLIN_TRY(scan.start(std::move(filter)));
  while (true) {
    run.extend_time();
    DUNLIN_TRY(run.context.check_time());
    DUNLIN_ASSIGN(const bool more, scan.next());
    if (!more) return {};
    for (SegmentRows::Part one = scan.part(); one.begin < scan.part().end; ++one.begin) {
      one.end = one.begin + 1;
      const std::optional<UtcMicros> time = one.time(one.begin);
      if (time && times.contains(*time)) DUNLIN_TRY(take(scan.log(), one, *time));
    }
  }
}

}  // namespace

std::uint64_t JoinedPoints::target_of(const Catalog::Log& log, const Catalog::Shape& shape,
                                      const Tags& tags) const {
  const bool one_stream = correction_.action == Correction::Action::rename_stream;
  return series_hash(log.node + (one_stream ? "" : shape.stream->name), tags);
}

bool JoinedPoints::has_other_source(const Sources& sources, std::uint64_t own, TimeSpan times) {
  return std::ranges::any_of(sources, [&](const auto& each) {
    return each.first != own &&
           std::ranges::any_of(each.second, std::bind_front(&TimeSpan::overlaps, times));
  });
}

bool JoinedPoints::add_hour(const Chunk& chunk, const Tags& before, const Tags& after,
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
  if (meets) have_met_ = true;
  return meets;
}

Result<void> JoinedPoints::meet_raw_points(const DryRun& run, ScanFilter filter, TimeSpan& hours) {
  filter.wanted.columns.clear();
  const auto meet = [&](const Catalog::Log& log, const SegmentRows::Part& one,
                        UtcMicros time) -> Result<void> {
    const Catalog::Shape& shape = *one.columns->shape;
    Tags tags = one.columns->tags(one.begin);
    const std::uint64_t source = series_hash(shape.stream->name, tags);
    DUNLIN_ASSIGN(const std::size_t selected,
                  correction_.sets_tags() ? run.corrector.count(run.step_for(shape), log, one) : 0);
    if (selected > 0) tags = tags_after(correction_, std::move(tags));
    const std::uint64_t target = target_of(log, shape, tags);
    for (std::size_t i = 0; i < std::min(shape.fields.size(), one.columns->fields.size()); ++i) {
      const auto sources = points_.find({target, shape.fields[i].name});
      if (sources == points_.end() || one.columns->fields[i].tag(one.begin) == CellTag::missing ||
          !has_other_source(sources->second, source, {time, time}))
        continue;
      have_met_ = true;
      hours.extend({start_of_hour(time), start_of_hour(time) + kHourMicros - 1});
    }
    return {};
  };
  return for_each_reading(run, std::move(filter), point_times_, meet);
}

// Checks whether a correction can do without the raw readings that are gone, and of which only
// rollups, summaries or the copies of sinks remain.
class RollupCheck {
 public:
  // `correction` must outlive this. Each DryRun must try it.
  explicit RollupCheck(const Correction& correction)
      : correction_(correction), points_(correction) {}

  // Checks the filter's stream, and adds the hours that the correction selects to `preview`.
  // Running out of time is no error here; verdict() decides about such a stream.
  Result<void> add_stream(const DryRun& run, ScanFilter filter, Preview& preview);
  // Checks the raw points of the streams whose series the correction may join. Call it after all
  // add_stream().
  Result<void> check_raw_points(const DryRun& run);
  // Returns `invalid_argument` with the reason "retention" if the correction needs readings that
  // are gone, or if the time has not sufficed to tell. Call it outside of a scan of `reader`.
  Result<void> verdict(Reader& reader) const;

 private:
  bool concerns_rollups(const Catalog::Log& log) const;
  Result<void> check_summaries(const DryRun& run, const ScanFilter& filter);
  Result<void> check_archives(const DryRun& run, ChunkIndex& index);
  Result<void> refuse_unchecked(Snapshot& context) const;
  Error refusal_without_readings() const;
  std::string way_out(const std::string& first_raw) const;

  const Correction& correction_;
  TimeSpan inexact_;   // covers the hours whose rollups or sinks cannot follow the correction
  TimeSpan withheld_;  // covers the periods whose summaries cannot
  std::set<std::string> unchecked_;  // streams for whose rollups the time has not sufficed
  std::vector<ScanFilter> joined_;   // the streams in which the correction may join series
  JoinedPoints points_;
};

// The points of some entries may have merged into the rollups of another log.
bool RollupCheck::concerns_rollups(const Catalog::Log& log) const {
  const auto may_merge = [&log](const auto& each) {
    return each.first.node == log.log.node || log.stamp != 0;
  };
  return selects_log(correction_, log) || std::ranges::any_of(correction_.entries, may_merge);
}

Result<void> RollupCheck::add_stream(const DryRun& run, ScanFilter filter, Preview& preview) {
  const std::string stream = *filter.wanted.stream;
  if (!run.context.catalog->streams().contains(stream)) return {};
  unchecked_.insert(stream);
  if (run.context.expired()) return {};
  const bool joins = correction_.is_standing() || correction_.sets_tags();
  std::erase_if(filter.tags,
                [&](const TagCondition& tag) { return joins && correction_.column(tag.key); });
  filter.rollups = true;
  filter.logs = [this](const Catalog::Log& log) { return concerns_rollups(log); };
  if (correction_.action == Correction::Action::rename_stream || correction_.sets_tags())
    joined_.push_back(filter);
  ChunkIndex index(run.context);
  DUNLIN_TRY(index.start(std::move(filter)));
  Result<void> counted = index.for_each_rollup([&](const Chunk& chunk,
                                                   const TaggedHours& each) -> Result<void> {
    const auto take = [&](Reach reached, const Tags& tags, const RolledHours::value_type& hour) {
      preview.summarised_hours += reached == Reach::all ? 1 : 0;
      if (joins && !tag_value(tags, kDatabaseTag).empty() &&
          points_.add_hour(chunk, each.tags, tags, hour.second))
        reached = Reach::some;
      if (reached == Reach::some) inexact_.extend({hour.first, hour.first + kHourMicros - 1});
    };
    run.extend_time();
    return run.corrector.try_on_hours(run.step_for(*chunk.shape), chunk, each, take);
  });
  if (counted.ok()) counted = check_summaries(run, index.filter());
  if (counted.ok()) counted = check_archives(run, index);
  if (counted.ok()) unchecked_.erase(stream);
  if (counted.ok() || counted.error().code != Errc::timeout) return counted;
  preview.counted_all = false;
  return {};
}

// Finds the periods of withheld readings whose summaries cannot follow the correction.
Result<void> RollupCheck::check_summaries(const DryRun& run, const ScanFilter& filter) {
  const auto check = [&](const PeriodSummary& each) -> Result<bool> {
    if (each.form == PeriodSummary::Form::raw) return true;
    DUNLIN_ASSIGN(
        const Reach reached,
        run.corrector.reach_in_period(correction_, each.log, each.tags,
                                      {each.first, each.last, each.epoch, each.entries}, true));
    const auto places = std::bind_front(Catalog::totals_places, std::cref(each.shape.fields));
    const bool joins = correction_.action == Correction::Action::rename_field &&
                       places(correction_.new_name)[0] >= 0 &&
                       each.totals(places(correction_.old_name)).count > 0;
    if (reached == Reach::some || joins) withheld_.extend({each.first, each.last});
    return true;
  };
  return SummaryScan(run.context).run(filter, true, check);
}

// Finds the hours that only a sink has, if the correction needs their readings.
Result<void> RollupCheck::check_archives(const DryRun& run, ChunkIndex& index) {
  DUNLIN_ASSIGN(const bool raw_only, run.corrector.needs_readings(correction_));
  const auto takes = [&](const Archive& each) { return each.takes(*index.filter().wanted.stream); };
  if (!raw_only || run.context.archives == nullptr ||
      std::ranges::none_of(*run.context.archives, takes))
    return {};
  DUNLIN_ASSIGN(const auto gaps, index.gaps(correction_.times()));
  for (const ChunkIndex::FoundGap& each : gaps) {
    const TimeSpan times = each.gap.times.intersection({0, kLatestUtc});
    if (each.gap.is_retention() && !times.empty())
      inexact_.extend({start_of_hour(times.first), start_of_hour(times.last) + kHourMicros - 1});
  }
  return {};
}

Result<void> RollupCheck::check_raw_points(const DryRun& run) {
  for (const ScanFilter& filter : joined_) {
    if (!points_.has_hours() || (joined_.size() == 1 && !correction_.sets_tags())) break;
    const Result<void> met = points_.meet_raw_points(run, filter, inexact_);
    if (!met.ok() && met.error().code != Errc::timeout) return met;
    if (!met.ok()) unchecked_.insert(*filter.wanted.stream);
  }
  return {};
}

Result<void> RollupCheck::verdict(Reader& reader) const {
  if (!inexact_.empty() || !withheld_.empty()) return refusal_without_readings();
  if (unchecked_.empty() || correction_.drops_streams()) return {};
  return reader.scan(kCheckTimeMax, std::bind_front(&RollupCheck::refuse_unchecked, this));
}

Result<void> RollupCheck::refuse_unchecked(Snapshot& context) const {
  const auto refuse = [this](const Catalog::Log& log, const Catalog::Stream& stream,
                             const storage::ChunkInfo&) -> Result<void> {
    if (!unchecked_.contains(stream.name) || !concerns_rollups(log)) return {};
    return Error{
        Errc::invalid_argument,
        "it takes too long to check whether the rollups of " + stream.name +
            " can follow this correction; try again, or select fewer streams, devices or times",
        "retention"};
  };
  return visit_rollups(context, correction_.times(), refuse);
}

std::string RollupCheck::way_out(const std::string& first_raw) const {
  if (points_.have_met()) return "first delete these hours in one of the series that it joins";
  if (!correction_.entries.empty())
    return "their totals also count other writes, so delete whole hours of UTC by time and tag";
  if (correction_.action == Correction::Action::rename_field)
    return "first set one of the two fields to NULL in these hours";
  return "limit it to the times from " + first_raw +
         " on, or delete whole hours of UTC by time, tag, device and field";
}

Error RollupCheck::refusal_without_readings() const {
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

namespace {

Result<void> count_readings(const DryRun& run, const ScanFilter& filter, Preview& preview) {
  SegmentScan scan(run.context);
  DUNLIN_TRY(scan.start(filter));
  while (preview.counted_all) {
    DUNLIN_ASSIGN(const bool more, scan.next());
    if (!more) break;
    preview.counted_all = !run.context.expired();
    const Catalog::Shape& shape = *scan.part().columns->shape;
    if (!std::ranges::binary_search(run.correction.streams, shape.stream->name)) continue;
    DUNLIN_ASSIGN(const std::size_t selected,
                  run.corrector.count(run.step_for(shape), scan.log(), scan.part()));
    preview.readings += selected;
  }
  return {};
}

// Counts the readings and hours that the correction selects, and shows its streams to `rollups`.
Result<void> count_selected(const DryRun& run, RollupCheck& rollups, Preview& preview) {
  const Correction& correction = run.correction;
  // Streams share segments, so one scan of all is faster than a scan for each of very many.
  constexpr std::size_t kFewStreams = 64;
  const bool few = correction.streams.size() <= kFewStreams;
  const ScanFilter all{
      .wanted = {.stream = {}, .columns = {}, .entries = true, .tags = true},
      .logs = [&correction](const Catalog::Log& log) { return selects_log(correction, log); },
      .tags = {},
      .timed = correction.has_time_range(),
      .time_min = correction.time_min,
      .time_max = correction.time_max};
  std::vector<ScanFilter> filters;
  for (const std::string& stream : correction.streams) {
    const auto found = run.context.catalog->streams().find(stream);
    if (found == run.context.catalog->streams().end()) continue;
    ScanFilter filter = all;
    filter.wanted.stream = stream;
    filter.tags = correction.tags;
    for (const Catalog::Column& column : found->second.columns) {
      filter.wanted.columns.push_back(
          column.name == correction.old_name ||
          std::ranges::count(correction.columns, column.name, &Correction::Column::declared) > 0);
    }
    DUNLIN_TRY(rollups.add_stream(run, filter, preview));
    filters.push_back(std::move(filter));
  }
  if (Preview of_target; correction.action == Correction::Action::rename_stream &&
                         !std::ranges::binary_search(correction.streams, correction.new_name))
    DUNLIN_TRY(rollups.add_stream(run, {.wanted = {.stream = correction.new_name}}, of_target));
  DUNLIN_TRY(rollups.check_raw_points(run));
  if (!few) filters = {all};
  for (const ScanFilter& filter : filters) {
    preview.counted_all = preview.counted_all && !run.context.expired();
    if (preview.counted_all) DUNLIN_TRY(count_readings(run, filter, preview));
  }
  return {};
}

}  // namespace

Result<Preview> preview_correction(Reader& reader, CorrectionRequest request) {
  const Instant check_until = steady_now() + kCheckTimeMax;
  Preview preview;
  DUNLIN_ASSIGN(preview.correction, complete_request(reader, std::move(request)));
  RollupCheck rollups(preview.correction);
  const auto try_it = [&](Snapshot& context) -> Result<void> {
    // The catalog's cache must not see a correction that ends before the catalog does.
    CorrectionSql sql;
    DUNLIN_TRY(sql.compile(preview.correction));
    Corrector corrector(*context.db, *context.catalog, &sql);
    const DryRun run{preview.correction, reader, context, corrector, check_until};
    DUNLIN_TRY(find_heads(run, preview));
    return count_selected(run, rollups, preview);
  };
  DUNLIN_TRY(reader.scan(kCountTimeMax, try_it));
  DUNLIN_TRY(rollups.verdict(reader));
  return preview;
}

}  // namespace dunlin::corrections
