#include "gateway/influxql/subquery.h"

#include <algorithm>
#include <cmath>

#include "common/core/log/points.h"

namespace dunlin::influxql {

void Scope::add_key(const std::string& key) {
  if (std::ranges::count(keys, key) == 0) keys.push_back(key);
}

// A label has the values of the tags, each followed by a zero byte. The bytes 0 and 1 within a
// value become two bytes, so that labels sort like their values.
std::string Scope::label_of(const SeriesTags& tags) const {
  std::string label;
  for (const std::string& key : keys) {
    for (const char c : key == kDatabaseTag ? "" : tags.value(key)) {
      if (c == 0 || c == 1) label += '\1';
      label += c == 0 || c == 1 ? static_cast<char>(c + 1) : c;
    }
    label += '\0';
  }
  return label;
}

Tags Scope::tags_of(std::string_view label) const {
  Tags tags;
  std::size_t at = 0;
  for (const std::string& key : keys) {
    std::string& value = tags.emplace_back(key, "").second;
    for (; label[at] != 0; ++at)
      value += label[at] == 1 ? static_cast<char>(label[++at] - 1) : label[at];
    at += 1;
  }
  return tags;
}

// A name is a column, or else a tag. Unknown names get the slot after the last tag, which is null.
void SubqueryScan::Inner::bind(Expr& expr) const {
  for (Expr& arg : expr.args) bind(arg);
  if (expr.kind != Expr::Kind::name) return;
  const std::vector<std::string>& keys = cursor->scope().keys;
  const auto first = plan->names.begin() + 1;
  const auto column = std::find(first, plan->names.end(), expr.text);
  const auto tag = std::ranges::find(keys, expr.text);
  const bool is_tag = column == plan->names.end() || (expr.cast == Cast::tag && tag != keys.end());
  expr.kind = is_tag ? Expr::Kind::tag : Expr::Kind::field;
  expr.slot = static_cast<std::size_t>(is_tag ? tag - keys.begin() : column - first);
}

Result<void> SubqueryScan::open(Scope scope, std::span<const std::size_t> inputs) {
  // A statement runs its subqueries once for each of its scans, so their number can multiply.
  constexpr std::size_t kRunsMax = 200;
  keys_ = scope.keys.size();
  for (const Call& call : plan_.calls) {
    for (const Expr& name : call.among) scope.add_key(name.text);
  }
  for (const std::size_t input : inputs) types_.push_back(plan_.inputs[input].type);
  for (const Plan& subquery : plan_.subqueries) {
    if (!subquery.series_names.contains(scope.name)) continue;
    if (++session_.subquery_runs > kRunsMax)
      return {Errc::too_large, "the statement runs over 200 subqueries of one measurement"};
    DUNLIN_ASSIGN(auto cursor, ResultCursor::open(subquery, scope, session_));
    Inner& inner = inners_.emplace_back(Inner{&subquery, std::move(cursor), plan_.where.rest});
    if (inner.condition) inner.bind(*inner.condition);
    for (const std::size_t input : inputs) {
      inner.fields.push_back({.kind = Expr::Kind::name, .text = plan_.inputs[input].name});
      inner.bind(inner.fields.back());
    }
  }
  return {};
}

const std::string* SubqueryScan::next_group() {
  const std::string* next = nullptr;
  for (const Inner& inner : inners_) {
    const std::string* const label = inner.cursor->label();
    if (label != nullptr && (next == nullptr || (*label < *next) != inner.cursor->scope().reversed))
      next = label;
  }
  if (next == nullptr) return nullptr;
  std::size_t size = 0;
  for (std::size_t i = 0; i < keys_; ++i) size = next->find('\0', size) + 1;
  label_ = next->substr(0, size);
  return &label_;
}

bool SubqueryScan::arrives_in(Order order) const {
  return order == Order::any ||
         (inners_.size() == 1 && inners_[0].cursor->scope().keys.size() == keys_ &&
          plan_.statement.descending == (order == Order::newest_first));
}

Result<void> SubqueryScan::read_group(Order order, const Take& take) {
  const bool sorts = !arrives_in(order);
  wants_more_ = true;
  for (Inner& inner : inners_) {
    while (inner.cursor->label() != nullptr && inner.cursor->label()->starts_with(label_))
      DUNLIN_TRY(read_series(inner, sorts, take));
  }
  if (sorts) {
    std::sort(held_.begin(), held_.end(), [order](const auto& a, const auto& b) {
      return a.first == b.first || order == Order::oldest_first ? a < b : b < a;
    });
  }
  return flush(take);
}

Result<void> SubqueryScan::read_series(Inner& inner, bool sorts, const Take& take) {
  constexpr std::size_t kPartBytes = 16 << 10;
  const Tags pairs = inner.cursor->scope().tags_of(*inner.cursor->label());
  std::vector<Datum> tags;
  for (const auto& [key, value] : pairs)
    tags.push_back(value.empty() && inner.plan->is_implicit ? Datum() : Datum::of_text(value));
  tags.emplace_back();
  // With a LIMIT of plain rows, only the first rows of each series can be in the result.
  const std::int64_t limit = plan_.calls.empty() ? plan_.statement.limit : 0;
  std::int64_t rows = -plan_.statement.offset;
  return inner.cursor->read_series(
      [&](std::int64_t time, std::span<const Datum> values) -> Result<bool> {
        const Row row{session_.expired, values.data(), tags.data()};
        const auto has_value = [&](const Expr& field) {
          return field.kind == Expr::Kind::field && !values[field.slot].is_null();
        };
        if (inner.plan->is_implicit && std::ranges::none_of(inner.fields, has_value)) return true;
        if (inner.condition && !holds(*inner.condition, row)) return true;
        hold(inner, time, row);
        const std::size_t bytes =
            held_.size() * sizeof held_[0] + values_.size() * sizeof(Datum) + texts_.bytes();
        if (bytes > kHeldBytesMax) {
          return Error{Errc::too_large,
                       "sorting the rows of a subquery needs more than 40 MB; use a shorter range, "
                       "or the subquery's tags in the outer GROUP BY"};
        }
        if (!sorts && bytes >= kPartBytes) DUNLIN_TRY(flush(take));
        return wants_more_ && (limit == 0 || ++rows < limit);
      });
}

void SubqueryScan::hold(const Inner& inner, std::int64_t time, const Row& row) {
  held_.emplace_back(time, values_.size());
  for (std::size_t i = 0; i < types_.size(); ++i) {
    Datum value = evaluate(inner.fields[i], row);
    if (value.kind == Type::real && !std::isfinite(value.real)) value = {};
    if (value.kind == Type::integer && types_[i] == Type::real)
      value = converted(value, Type::real);
    values_.push_back(texts_.keep(value));
  }
}

Result<void> SubqueryScan::flush(const Take& take) {
  constexpr std::size_t kPartRows = 1024;
  std::vector<InputRow> rows;
  for (std::size_t i = 0; i < held_.size() && wants_more_; ++i) {
    // Each row counts as a series, because rows of equal time have no order of writing.
    rows.push_back(
        {held_[i].first, values_.data() + held_[i].second, nullptr, static_cast<std::uint32_t>(i)});
    if (rows.size() < kPartRows && i + 1 < held_.size()) continue;
    DUNLIN_ASSIGN(wants_more_, take(rows));
    rows.clear();
  }
  held_.clear();
  values_.clear();
  texts_.clear();
  return {};
}

}  // namespace dunlin::influxql
