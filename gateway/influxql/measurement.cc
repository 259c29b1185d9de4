#include "gateway/influxql/measurement.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/core/log/summary_stream.h"
#include "common/formats/text.h"
#include "common/series/warnings/hidden_columns.h"

namespace dunlin::influxql {

namespace {

using series::Catalog;

constexpr std::size_t kSeparateScansMax = 32;

Type type_of(FieldType type) {
  return type == FieldType::int64     ? Type::integer
         : type == FieldType::boolean ? Type::boolean
         : type == FieldType::text    ? Type::text
                                      : Type::real;
}

template <typename Item>
std::size_t slot_for(std::vector<Item>& items, const Item& item) {
  const auto at = static_cast<std::size_t>(std::ranges::find(items, item) - items.begin());
  if (at == items.size()) items.push_back(item);
  return at;
}

// Returns the slot of a field. With `stored`, its texts stay texts even among numbers.
std::size_t field_slot(series::ChosenFields& fields, std::size_t column, bool stored) {
  std::size_t at = 0;
  while (at < fields.columns.size() &&
         (fields.columns[at] != column || fields.stored.contains(at) != stored))
    ++at;
  if (at == fields.columns.size()) fields.columns.push_back(column);
  if (stored) fields.stored.insert(at);
  return at;
}

// If a condition only lists values of one tag, returns the tag's slot and adds them to `values`.
std::optional<std::size_t> listed_values(const Expr& condition, std::vector<std::string>& values) {
  if (condition.kind != Expr::Kind::operation) return std::nullopt;
  if (condition.op == Op::any) {
    const std::optional<std::size_t> slot = listed_values(condition.args[0], values);
    for (std::size_t i = 1; i < condition.args.size(); ++i) {
      if (listed_values(condition.args[i], values) != slot) return std::nullopt;
    }
    return slot;
  }
  const Expr &tag = condition.args[0], &other = condition.args[1];
  if (tag.kind != Expr::Kind::tag) return std::nullopt;
  if (condition.op == Op::equal && other.kind == Expr::Kind::text) {
    values.push_back(other.text);
  } else if (condition.op == Op::matches && other.pattern->literals() != nullptr) {
    std::ranges::copy(*other.pattern->literals(), std::back_inserter(values));
  } else {
    return std::nullopt;
  }
  return tag.slot;
}

// Turns a match with a list such as /^(a|b)$/, as Grafana writes it, into comparisons with each of
// its texts. Returns false for any other expression.
bool compare_one_by_one(Expr& match) {
  if (match.op != Op::matches && match.op != Op::matches_not) return false;
  const std::vector<std::string>* const texts = match.args.back().pattern->literals();
  if (texts == nullptr || texts->empty()) return false;
  const bool wanted = match.op == Op::matches;
  Expr all{.kind = Expr::Kind::operation, .op = wanted ? Op::any : Op::all};
  for (const std::string& text : *texts) {
    all.args.push_back({.kind = Expr::Kind::operation,
                        .op = wanted ? Op::equal : Op::unequal,
                        .args = {match.args.front(), {.kind = Expr::Kind::text, .text = text}}});
  }
  match = std::move(all);
  return true;
}

}  // namespace

Result<void> SeriesTags::read(const series::SeriesName& series, const Measurement& measurement) {
  prefixed_.clear();
  pairs_.clear();
  if (!measurement.labels().by_node.empty())
    labels_ = measurement.labels().list_of(std::string(series.node));
  std::string_view json = series.tags;
  if (json.find('\\') != json.npos) {
    DUNLIN_ASSIGN(unescaped_, tags_from_json(json));
    pairs_.assign(unescaped_.begin(), unescaped_.end());
    json = {};
  }
  // Without escapes, the texts are simply what stands between the quotes.
  const auto next_text = [&json] {
    json.remove_prefix(std::min<std::size_t>(2, json.size()));
    const std::string_view text = json.substr(0, json.find('"'));
    json.remove_prefix(std::min(text.size() + 1, json.size()));
    return text;
  };
  while (json.size() > 2) {
    const std::string_view key = next_text();
    pairs_.emplace_back(key, next_text());
  }
  for (auto& [key, text] : pairs_) {
    if (measurement.names_device(key) && text != series.device && measurement.is_device(text))
      text = prefixed_.emplace_back(std::string(series.device) + "/" + std::string(text));
  }
  // The points of a single node lack the tag, as they would in InfluxDB.
  if (measurement.device_key() != "device" && value("device").empty() &&
      (measurement.is_shared() || value(kDatabaseTag).empty()))
    pairs_.emplace_back("device", series.device);
  pairs_.emplace_back(measurement.device_key(), series.device);
  return {};
}

std::string_view SeriesTags::value(std::string_view key) const {
  if (key == kDeviceTag) return pairs_.back().second;
  if (key == kLabelTag) return labels_;
  const auto found = std::ranges::find(pairs_, key, &Pair::first);
  return found == pairs_.end() ? std::string_view() : found->second;
}

void SeriesTags::select(const std::vector<std::string>& keys, std::vector<Datum>& out) const {
  out.clear();
  for (const std::string& key : keys) {
    const std::string_view text = key == kDatabaseTag ? "" : value(key);
    out.push_back(text.empty() ? Datum() : Datum::of_text(text));
  }
}

Result<std::string> database_of(const Statement& statement, const Session& session) {
  if (!statement.database.empty()) return statement.database;
  if (!session.request.database.empty()) return session.request.database;
  return invalid("database name required");
}

static bool is_shared_view(storage::Connection& db, const std::string& name) {
  Result<storage::Statement> select =
      db.prepare("SELECT 1 FROM tables.dunlin_views WHERE name = lower(?)", std::string_view(name));
  const Result<bool> found = select.ok() ? select->step() : select.error();
  return found.ok() && *found;
}

Result<std::vector<Measurement>> Measurement::find(const Statement& statement, Session& session) {
  const std::map<std::string, Catalog::Stream>& streams = session.context.catalog->streams();
  const bool selects = statement.kind == Statement::Kind::select;
  const std::vector<Source> everything(1);
  std::map<std::string, Measurement> found;
  for (const Source& source : statement.sources.empty() ? everything : statement.sources) {
    DUNLIN_TRY(session.check_time());
    DUNLIN_ASSIGN(std::string database,
                  source.database.empty() ? database_of(statement, session) : source.database);
    const std::string& policy = !source.policy.empty() ? source.policy
                                : selects              ? session.request.policy
                                                       : statement.policy;
    const bool all_policies = !selects && policy.empty() && database.find('/') == database.npos;
    if (!all_policies) database = session.request.policies->tag_of(database, policy);
    const auto add = [&](const Catalog::Stream& stream, const std::string& name) -> Result<void> {
      const auto known = found.try_emplace(name, session, stream, name, database, all_policies);
      if (known.first->second.database_ == database) return {};
      return invalid("a statement can read " + formats::excerpt(name) +
                     " from only one database and policy; send a statement for each");
    };
    if (source.pattern == nullptr && !statement.sources.empty()) {
      auto stream = streams.find(source.name);
      if (stream == streams.end()) {  // an input may have changed the name, but a point keeps it
        stream = streams.find(formats::stream_name_from(source.name));
        if (stream != streams.end() &&
            std::ranges::count(stream->second.columns, kDatabaseTag, &Catalog::Column::name) > 0)
          continue;
      }
      if (stream != streams.end()) DUNLIN_TRY(add(stream->second, source.name));
      if (stream == streams.end() && selects && is_shared_view(*session.context.db, source.name))
        return invalid(formats::excerpt(source.name) +
                       " is a view, which InfluxQL cannot read; use GET /v1/series?stream=NAME, or "
                       "SQL at POST /v1/sql");
      continue;
    }
    for (const auto& [name, stream] : streams) {
      if (is_internal_stream(name)) continue;
      if (source.pattern == nullptr || source.pattern->matches(name, session.expired))
        DUNLIN_TRY(add(stream, name));
    }
  }
  std::vector<Measurement> sorted;
  for (auto& [name, measurement] : found) sorted.push_back(std::move(measurement));
  DUNLIN_TRY(choose_device_keys(sorted, session));
  return sorted;
}

// Schemas cover all databases, and outlive their readings. So where they disagree on the tag
// `device`, only the series can tell whether this database has it.
Result<void> Measurement::choose_device_keys(std::span<Measurement> all, Session& session) {
  std::deque<Measurement> databases;  // with all their policies
  std::vector<const Measurement*> doubtful;
  std::map<const Measurement*, Measurement*> originals;
  for (Measurement& each : all) {
    if (each.device_key_ == "device" || !each.has_points()) continue;
    const auto has_tag = [column = *each.column_named("device")](const Catalog::Shape* shape) {
      const auto field = static_cast<std::size_t>(shape->field_at(column));
      return field < shape->fields.size() && shape->fields[field].type == FieldType::tag;
    };
    if (std::ranges::all_of(each.stream_->shapes, has_tag)) continue;
    each.device_key_ = "device";
    Measurement& whole = databases.emplace_back(each);
    whole.database_ = each.database_->substr(0, each.database_->find('/'));
    whole.all_policies_ = true;
    doubtful.push_back(&whole);
    originals[&whole] = &each;
  }
  if (doubtful.empty()) return {};
  // This search covers all times and devices, so its warnings are not those of the answer.
  series::ReadSet asked = session.context.read_set;
  Result<void> searched = for_all_series(
      doubtful, [&](const Measurement& whole, const series::SeriesName&, const SeriesTags& tags) {
        const bool has_own = std::ranges::count(tags.pairs(), std::string_view("device"),
                                                &SeriesTags::Pair::first) > 1;
        if (has_own) originals.at(&whole)->device_key_ = "device_name";
        return !has_own;
      });
  session.context.read_set = std::move(asked);
  return searched;
}

Measurement::Measurement(Session& session, const Catalog::Stream& stream, std::string name,
                         std::optional<std::string> database, bool all_policies)
    : session_(&session),
      stream_(&stream),
      name_(std::move(name)),
      database_(std::move(database)),
      all_policies_(all_policies) {
  series::warn_of_hidden_columns(session.context, stream);
  for (const Catalog::Column& column : stream.columns) {
    if (column.is_tag && column.name == "device") device_key_ = "device_name";
  }
}

std::optional<std::size_t> Measurement::column_named(std::string_view name) const {
  const auto name_at = [this](std::size_t i) { return std::string_view(stream_->columns[i].name); };
  if (columns_by_name_.empty()) {
    for (std::size_t i = 0; i < stream_->columns.size(); ++i) columns_by_name_.push_back(i);
    std::ranges::stable_sort(columns_by_name_, {}, name_at);
  }
  const auto found = std::ranges::lower_bound(columns_by_name_, name, {}, name_at);
  if (found == columns_by_name_.end() || name_at(*found) != name) return std::nullopt;
  return *found;
}

bool Measurement::is_device(std::string_view name) const {
  const auto is_named = [name](const Catalog::Log* log) {
    return log->last > 0 && log->name == name;
  };
  return !name.empty() &&
         std::ranges::any_of(session_->context.catalog->logs_of_device(name), is_named);
}

bool Measurement::has_points() const {
  return column_named(kDatabaseTag).has_value();
}

bool Measurement::has_nanos() const {
  return column_named(kNanosField).has_value();
}

bool Measurement::has_deletions() const {
  // The index keeps the old tags beside the new ones if they change only for some time.
  const auto moves_some = [](const Catalog::Step& step) {
    return step.correction->sets_tags() && step.correction->has_time_range();
  };
  return !session_->context.catalog->corrections().empty() &&
         std::ranges::any_of(stream_->shapes, [&](const Catalog::Shape* shape) {
           return query::has_deletions(*shape) || std::ranges::any_of(shape->steps, moves_some);
         });
}

bool Measurement::is_shared() const {
  if (shared_) return *shared_;
  for (const auto& [first, end] : stream_->logs) {
    for (std::size_t i = first; i < end; ++i) {
      if (session_->context.catalog->logs()[i].node != session_->request.self)
        return shared_.emplace(true);
    }
  }
  return shared_.emplace(false);
}

std::set<Type> Measurement::types_of(std::size_t column) const {
  if (stream_->columns[column].type == "REAL") return {Type::real};
  std::set<Type> types;
  for (const Catalog::Shape* const shape : stream_->shapes) {
    const auto field = static_cast<std::size_t>(shape->field_at(column));
    if (field < shape->fields.size() && shape->fields[field].type != FieldType::tag)
      types.insert(type_of(shape->fields[field].type));
  }
  if (types.empty()) types.insert(Type::real);
  return types;
}

bool Measurement::shows_words(std::size_t column) const {
  const auto [known, fresh] = shows_words_.try_emplace(column, false);
  if (!fresh || !has_points()) return known->second;
  const Measurement everywhere(*session_, *stream_, name_, std::nullopt, true);
  const Slots slots{{stream_, {column}}};
  const auto label = [this](const series::SeriesName&, const SeriesTags& tags) {
    return std::string(is_in_database(tags.value(kDatabaseTag)) ? "own" : "other");
  };
  // This search covers all times and databases, so its warnings are not those of the answer.
  series::ReadSet asked = session_->context.read_set;
  series::SeriesCursor cursor(session_->context, everywhere.request({}, nullptr, slots, label),
                              slots.fields,
                              {.order = series::SeriesCursor::Order::latest, .joined = true});
  std::set<std::string> with_numbers;
  // After an error, words show rather than vanish. A timeout also ends the scan that has asked.
  while (cursor.next_group().value_or(false)) {
    const series::Series& series = *cursor.group().front();
    if (!cursor.latest(series).empty()) with_numbers.insert(series.label);
  }
  session_->context.read_set = std::move(asked);
  known->second = !with_numbers.contains("own") || with_numbers.contains("other");
  return known->second;
}

Datum Measurement::datum_of(const series::Value& value, std::size_t column) const {
  const auto* integer = std::get_if<std::int64_t>(&value);
  if (integer == nullptr) return Datum::of(value);
  // SQL's values have no booleans, so only the schemas tell them from integers.
  const std::set<Type> types = types_of(column);
  if (types.contains(Type::boolean) && !types.contains(Type::integer) && (*integer | 1) == 1)
    return Datum::of_boolean(*integer != 0);
  return Datum::of_integer(*integer);
}

// Turns a comparison of `_label` with a text or a pattern into one with the whole lists of labels
// that have such an item, and binds it. Returns false for any other expression.
bool Measurement::compare_each_label(Expr& comparison, Slots& slots) const {
  const bool wanted = comparison.op == Op::equal || comparison.op == Op::matches;
  if (comparison.kind != Expr::Kind::operation ||
      (!wanted && comparison.op != Op::unequal && comparison.op != Op::matches_not))
    return false;
  const bool swapped = comparison.args[0].kind == Expr::Kind::text;
  const Expr &name = comparison.args[swapped ? 1 : 0], &other = comparison.args[swapped ? 0 : 1];
  if (name.kind != Expr::Kind::name || name.text != kLabelTag ||
      (other.kind != Expr::Kind::text && other.pattern == nullptr))
    return false;
  const auto passes = [&](const std::string& label) {
    return other.pattern ? other.pattern->matches(label, session_->expired) : label == other.text;
  };
  std::set<std::string> lists{","};  // no device has this list, and OR needs an operand
  if (passes("")) lists.emplace();
  for (const auto& [node, own] : labels().by_node) {
    if (std::ranges::any_of(own, passes)) lists.insert(labels().list_of(node));
  }
  const Expr tag{.kind = Expr::Kind::tag, .slot = slot_for(slots.tags, name.text)};
  Expr all{.kind = Expr::Kind::operation, .op = wanted ? Op::any : Op::all};
  for (const std::string& list : lists) {
    all.args.push_back({.kind = Expr::Kind::operation,
                        .op = wanted ? Op::equal : Op::unequal,
                        .args = {tag, {.kind = Expr::Kind::text, .text = list}}});
  }
  comparison = std::move(all);
  return true;
}

void Measurement::bind(Expr& expr, Slots& slots, bool only_tags) const {
  if (compare_each_label(expr, slots)) return;
  // A comparison with a string asks for the strings of a field.
  const bool beside_string = std::ranges::any_of(expr.args, [](const Expr& arg) {
    return arg.kind == Expr::Kind::text || arg.pattern != nullptr;
  });
  // A former name stands for its device, unless the stream has a tag of its own by that key.
  const bool tests_device = std::ranges::any_of(expr.args, [this](const Expr& arg) {
    return arg.kind == Expr::Kind::name &&
           (arg.text == kDeviceTag || (arg.text == device_key_ && !column_named(arg.text)));
  });
  if (tests_device && session_->context.catalog->has_former_names() && compare_one_by_one(expr))
    return bind(expr, slots, only_tags);
  for (Expr& arg : expr.args) {
    if (tests_device && arg.kind == Expr::Kind::text)
      arg.text = std::string(session_->context.catalog->present_name(arg.text));
    if (arg.kind == Expr::Kind::name && arg.text == "_name" && beside_string &&
        !column_named(arg.text)) {
      arg = {.kind = Expr::Kind::text, .text = name_};
    } else if (arg.kind == Expr::Kind::name) {
      bind_name(arg, slots, only_tags, beside_string);
    } else {
      bind(arg, slots, only_tags);
    }
  }
  if (expr.kind == Expr::Kind::name) bind_name(expr, slots, only_tags, false);
}

std::optional<std::size_t> Measurement::column_beside_tag(const std::string& field) const {
  const std::optional<std::size_t> column = column_named(field + std::string(kFieldSuffix));
  return column && stream_->columns[*column].is_field ? column : std::nullopt;
}

// A field that points have with and without a tag of its name has two columns. The second one
// becomes the fallback in Expr::args.
void Measurement::bind_name(Expr& expr, Slots& slots, bool only_tags, bool beside_string) const {
  if ((expr.text == kDeviceTag || expr.text == kLabelTag) &&
      (expr.cast == Cast::none || expr.cast == Cast::tag)) {
    expr.kind = Expr::Kind::tag;
    expr.slot = slot_for(slots.tags, expr.text);
    return;
  }
  const bool means_tag = only_tags || expr.cast == Cast::tag ||
                         (expr.cast == Cast::none && names_device(expr.text) && is_shared());
  if (means_tag || !column_beside_tag(expr.text))
    return bind_column(expr, slots, only_tags, beside_string);
  Expr fallback = expr;
  expr.text += kFieldSuffix;
  bind_column(expr, slots, false, beside_string);
  expr.text = fallback.text;
  bind_column(fallback, slots, false, beside_string);
  expr.args.assign(1, fallback);
}

void Measurement::bind_column(Expr& expr, Slots& slots, bool only_tags, bool beside_string) const {
  const std::optional<std::size_t> column = column_named(expr.text);
  bool is_field = column && stream_->columns[*column].is_field && !only_tags &&
                  expr.cast != Cast::tag && expr.text != kNanosField;
  if (is_field && expr.cast == Cast::none && names_device(expr.text) && is_shared())
    is_field = false;
  const bool may_be_tag = expr.cast == Cast::none || expr.cast == Cast::tag;
  if (!is_field && !may_be_tag) {
    expr = {};
    return;
  }
  if (is_field && may_be_tag &&
      (stream_->columns[*column].is_tag || (names_device(expr.text) && beside_string)))
    expr.args.push_back({.kind = Expr::Kind::tag, .slot = slot_for(slots.tags, expr.text)});
  // All unknown names share a slot, so that a hostile query cannot make each series large.
  if (!column && expr.text != device_key_) expr.text.clear();
  expr.kind = is_field ? Expr::Kind::field : Expr::Kind::tag;
  const bool numeric = is_field && stream_->columns[*column].has_numbers;
  const bool stored = expr.cast == Cast::text || (numeric && beside_string);
  expr.slot =
      is_field ? field_slot(slots.fields, *column, stored) : slot_for(slots.tags, expr.text);
}

bool Measurement::is_in_database(std::string_view database) const {
  if (!database_ || database.empty() || database == *database_) return true;
  return all_policies_ && database.starts_with(*database_) && database[database_->size()] == '/';
}

// Copies the conditions that the index of series can use into the request.
void Measurement::narrow(const Expr& condition, const Slots& slots,
                         query::SeriesRequest& request) const {
  constexpr std::size_t kConditionsMax = 8, kValuesMax = 64;
  if (condition.kind == Expr::Kind::operation && condition.op == Op::all) {
    for (const Expr& arg : condition.args) narrow(arg, slots, request);
    return;
  }
  std::vector<std::string> values;
  const std::optional<std::size_t> slot = listed_values(condition, values);
  if (!slot || values.size() > kValuesMax || request.where.size() == kConditionsMax) return;
  const std::string& key = slots.tags[*slot];
  if (key == kLabelTag) return;
  if (const std::optional<std::size_t> column = column_named(key); column && key != kDeviceTag) {
    const auto is_unlike_stored = [this](const std::string& value) {
      return is_device(value) || value.find('/') != value.npos;
    };
    if (names_device(key) && std::ranges::any_of(values, is_unlike_stored)) return;
    if (key != kDatabaseTag && !stream_->columns[*column].is_field)
      request.where.push_back({key, std::move(values)});
  } else if (key == device_key_ || key == kDeviceTag) {
    request.names = std::move(values);
  }
}

query::SeriesRequest Measurement::request(TimeRange range, const Expr* condition,
                                          const Slots& slots, Label label) const {
  query::SeriesRequest request{
      {.time_min = micros_of(range.min), .time_max = micros_of(range.max)}};
  request.nanos_min = (range.min % 1000 + 1000) % 1000;
  request.nanos_max = (range.max % 1000 + 1000) % 1000;
  if (!has_nanos() && std::exchange(request.nanos_min, 0) > 0) request.time_min += 1;
  // No point lies beyond an open end, so the scan need not decode the nanoseconds for it.
  if (range.min == TimeRange::kOpenMin) request.nanos_min = 0;
  if (range.max == TimeRange::kOpenMax) request.nanos_max = 999;
  if (condition != nullptr) narrow(*condition, slots, request);
  request.label =
      [this, condition, &slots, label = std::move(label), tags = SeriesTags(),
       values = std::vector<Datum>(),
       calls = 0U](const series::SeriesName& series) mutable -> Result<std::optional<std::string>> {
    if (++calls % 64 == 0) DUNLIN_TRY(session_->check_time());
    DUNLIN_TRY(tags.read(series, *this));
    if (!is_in_database(tags.value(kDatabaseTag))) return {std::nullopt};
    if (condition != nullptr) {
      tags.select(slots.tags, values);
      if (!may_hold(*condition, {session_->expired, nullptr, values.data()})) return {std::nullopt};
    }
    return label(series, tags);
  };
  return request;
}

// The index keeps a series whose readings were deleted one by one, so this looks for a value.
Result<void> Measurement::for_each_series_left(const Where& where, const Take& take) const {
  const bool may_be_gone =
      !std::ranges::all_of(stream_->corrections, &series::Correction::has_time_range);
  DUNLIN_ASSIGN(const bool is_left, may_be_gone ? session_->streams_left.has(*stream_) : true);
  if (!is_left) return {};
  Slots slots{{stream_, {}}};
  std::optional<Expr> condition = where.rest;
  if (condition) bind(*condition, slots, true);
  for (std::size_t i = 0; i < stream_->columns.size(); ++i) {
    if (stream_->columns[i].is_field && stream_->columns[i].name != kNanosField)
      slots.fields.columns.push_back(i);
  }
  slots.fields.show_all_as_stored();
  const auto apart = [](const series::SeriesName& series, const SeriesTags&) {
    return std::string(series.node) + std::string(series.tags);
  };
  bool wants_more = true;
  const auto take_now = [&](const series::SeriesName& series, const SeriesTags& tags) {
    wants_more = wants_more && take(series, tags);
    return std::nullopt;
  };
  const auto offer = request({}, condition ? &*condition : nullptr, slots, take_now).label;
  series::SeriesCursor::Hints hints{.order = series::SeriesCursor::Order::latest};
  // The index would count the nanoseconds of a point as a value.
  if (where.range.is_open() && !has_nanos()) {
    hints.with_values = [&offer](const series::SeriesName& series) -> Result<void> {
      DUNLIN_TRY(offer(series));
      return {};
    };
  }
  series::SeriesCursor cursor(session_->context,
                              request(where.range, condition ? &*condition : nullptr, slots, apart),
                              slots.fields, hints);
  SeriesTags tags;
  while (true) {
    DUNLIN_ASSIGN(const bool more, cursor.next_group());
    if (!more || !wants_more) return {};
    const series::Series& series = *cursor.group().front();
    if (cursor.latest(series).empty()) continue;
    const series::SeriesName name{series.log->node, series.log->name, series.tags};
    DUNLIN_TRY(tags.read(name, *this));
    if (!take(name, tags)) return {};
  }
}

Result<void> Measurement::for_each_series(const Where& where, const Take& take) const {
  DUNLIN_TRY(session_->check_time());
  if (preloaded_ && !where.rest && where.range.is_open()) {
    SeriesTags tags;
    for (const auto& [node, device, json] : *preloaded_) {
      const series::SeriesName series{node, device, json};
      DUNLIN_TRY(tags.read(series, *this));
      if (!take(series, tags)) break;
    }
    return {};
  }
  if (has_deletions()) return for_each_series_left(where, take);
  Slots slots{{stream_, {}}};
  std::optional<Expr> condition = where.rest;
  if (condition) bind(*condition, slots, true);
  std::optional<series::SeriesCursor> cursor;
  const auto label = [&](const series::SeriesName& series, const SeriesTags& tags) {
    if (!take(series, tags)) cursor->stop();
    return std::nullopt;
  };
  // No series is selected, so no batch comes. Rollups let the cursor find withheld series too.
  cursor.emplace(session_->context,
                 request(where.range, condition ? &*condition : nullptr, slots, label),
                 slots.fields,
                 series::SeriesCursor::Hints{.order = series::SeriesCursor::Order::any,
                                             .accepts = [](const series::Rollup&) { return true; },
                                             .expired = true});
  return cursor->read_all();
}

Result<void> Measurement::for_all_series(std::span<const Measurement* const> all,
                                         const TakeOf& take) {
  const Slots none{{nullptr, {}}};
  std::deque<series::SeriesCursor> cursors;
  std::size_t done = 0;
  for (const Measurement* const each : all) {
    const bool withheld =
        each->session_->context.catalog->streams().contains(summary_stream_of(each->stream_->name));
    if (all.size() <= kSeparateScansMax || withheld || each->has_deletions()) {
      DUNLIN_TRY(each->for_each_series(
          Where(), [&](const series::SeriesName& series, const SeriesTags& tags) {
            return take(*each, series, tags);
          }));
      continue;
    }
    const auto label = [&, each, index = cursors.size()](const series::SeriesName& series,
                                                         const SeriesTags& tags) {
      if (!take(*each, series, tags)) cursors[index - done].stop();
      return std::nullopt;
    };
    cursors.emplace_back(each->session_->context, each->request({}, nullptr, none, label),
                         series::ChosenFields{each->stream_, {}},
                         series::SeriesCursor::Hints{.order = series::SeriesCursor::Order::latest});
  }
  DUNLIN_TRY(series::SeriesCursor::read_together(cursors));
  for (; !cursors.empty(); ++done) {
    DUNLIN_TRY(all.front()->session_->check_time());
    DUNLIN_TRY(cursors.front().next_group());
    cursors.pop_front();
  }
  return {};
}

Result<void> Measurement::preload_series(std::span<const Measurement> all) {
  constexpr std::size_t kSeriesOfEachMax = 64, kBytesMax = 4 << 20;
  std::vector<const Measurement*> of_points;
  std::map<const Measurement*, decltype(preloaded_)> found;
  for (const Measurement& each : all) {
    if (!each.has_points() || each.has_deletions()) continue;
    of_points.push_back(&each);
    found[&each].emplace();
  }
  if (of_points.size() <= kSeparateScansMax) return {};
  std::size_t bytes = 0;
  const auto keep = [&](const Measurement& each, const series::SeriesName& name,
                        const SeriesTags&) {
    auto& list = found[&each];
    if (list && (list->size() == kSeriesOfEachMax || bytes > kBytesMax)) list.reset();
    if (!list) return false;
    list->insert(
        std::array{std::string(name.node), std::string(name.device), std::string(name.tags)});
    bytes += 256 + name.tags.size();
    return true;
  };
  DUNLIN_TRY(for_all_series(of_points, keep));
  for (auto& [each, list] : found) each->preloaded_ = std::move(list);
  return {};
}

Result<bool> Measurement::shows_device() const {
  if (!is_shared() || !has_points()) return is_shared();
  bool found = false;
  DUNLIN_TRY(for_each_series({}, [&](const series::SeriesName& series, const SeriesTags&) {
    found = series.node != session_->request.self;
    return !found;
  }));
  return found;
}

Result<std::set<std::string>> Measurement::tag_keys(const Where& where) const {
  std::set<std::string, std::less<>> keys;
  std::size_t possible = 0;
  const bool declared_suffice = !has_points() && !where.rest && !has_deletions();
  for (const Catalog::Column& column : stream_->columns) {
    if (!column.is_tag || column.name == kDatabaseTag) continue;
    possible += 1;
    if (declared_suffice) keys.insert(column.name);
  }
  bool found = declared_suffice;
  if (!found) {
    DUNLIN_TRY(for_each_series(where, [&](const series::SeriesName&, const SeriesTags& tags) {
      found = true;
      for (const auto& pair : std::span(tags.pairs()).first(tags.pairs().size() - 1)) {
        if (pair.first != kDatabaseTag && !keys.contains(pair.first)) keys.emplace(pair.first);
      }
      return keys.size() < possible;
    }));
  }
  DUNLIN_ASSIGN(const bool with_device, found ? shows_device() : false);
  if (with_device) keys.insert(device_key_);
  return std::set<std::string>(keys.begin(), keys.end());
}

}  // namespace dunlin::influxql
