#include "common/query/sql/device_check.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/query/sql/samples_table.h"
#include "common/query/sql/table_function.h"
#include "common/query/sql/time_rewrite.h"

namespace dunlin::query {

namespace {

class DeviceCheck {
 public:
  DeviceCheck(const SqlOutline& outline, Operands& operands, const IsDevice& is_device)
      : sql_(outline), operands_(operands), is_device_(is_device) {}

  // Returns why the column that begins at a word is ambiguous, or "".
  std::string doubt_at(std::size_t at, bool is_saved) {
    const std::size_t last = operands_.column_end(at);
    if (last == at) return "";
    const std::string& name = sql_.words[last - 1].text;
    if (name != "device" && name != "node") return "";
    const std::optional<std::size_t> open = sql_.enclosing(at);
    const std::vector<Operand> columns =
        open && sql_.is(*open - 1, "using")
            ? operands_.joined(at, name)
            : std::vector{operands_.between(at, operands_.term_end(at))};
    for (const Operand& each : columns) {
      if (!each.namesake) continue;
      const Operand::Namesake& other = *each.namesake;
      const bool is_doubtful =
          other.is_device_tag && !is_saved ? !is_clear(at, other.own) : meets_no_device(at);
      if (is_doubtful) return ambiguity(name, other);
    }
    return "";
  }

  // Returns why the option 'by=device' of the table at a word is ambiguous, or "".
  std::string doubt_in_options(std::size_t at) {
    if (!sql_.tables.contains(at) || !sql_.is(at + 1, "(")) return "";
    for (const std::size_t each : operands_.items(at + 2)) {
      const Operand option = operands_.operand(each);
      if (option.text() == nullptr || !option.text()->starts_with("by=")) continue;
      const std::vector<std::string> keys = field_names(option.text()->substr(3));
      if (std::ranges::count(keys, "device") == 0) continue;
      const std::vector<Operand> columns = operands_.joined(at, "device");
      if (columns.empty()) continue;
      const std::optional<Operand::Namesake>& other = columns.back().namesake;
      if (other && other->is_device_tag && std::ranges::count(keys, other->own) == 0)
        return ambiguity("device in 'by='", *other);
    }
    return "";
  }

 private:
  static std::string ambiguity(const std::string& name, const Operand::Namesake& other) {
    return "the name " + name + " is ambiguous, because the stream has its own; write " +
           other.own + " for that, or " + other.author +
           " for the device that has stored the reading";
  }

  // Returns whether the column is a whole item of SELECT, GROUP BY or ORDER BY beside the tag, or
  // sorts by a result.
  bool is_clear(std::size_t at, const std::string& tag) {
    const std::optional<std::size_t> open = sql_.enclosing(at);
    std::size_t select = at, list = at;
    for (std::size_t i = open ? *open + 1 : sql_.statement; i < at; i = sql_.after[i]) {
      if (sql_.is(i, "select")) select = i;
      if (sql_.is_any(i, {"select", "by"})) list = i + 1;
    }
    if (list == at && !sql_.is_any(at - 1, {"select", "by"})) return false;
    if (sql_.is(list - 2, "order") && select < at && operands_.sorted_result(select, at) != nullptr)
      return true;
    const std::vector<std::size_t> items = operands_.items(list);
    const auto is_tag = [&](std::size_t each) {
      const std::size_t last = operands_.column_end(each);
      return last > each && sql_.words[last - 1].text == tag;
    };
    return std::ranges::count(items, at) > 0 && operands_.end(at) == operands_.column_end(at) &&
           !operands_.goes_on(at) && std::ranges::any_of(items, is_tag);
  }

  // Returns whether `=`, `<>`, IS or IN compares the column with a text that names no device.
  bool meets_no_device(std::size_t at) {
    std::vector<std::size_t> others;
    if (sql_.is(at - 1, "=") && operands_.end(at - 2) == at - 1) others = {at - 2};
    const std::size_t last = operands_.end(at);
    std::size_t next = last;
    while (sql_.is_any(next, {"=", "!", "is", "not"})) ++next;
    if (sql_.is(next, "<") && sql_.is(next + 1, ">")) next += 2;
    if (next > last) others = {next};
    if (sql_.is(next, "in") && sql_.is(next + 1, "(")) others = operands_.items(next + 2);
    return std::ranges::any_of(others, [this](std::size_t each) {
      const Operand value = operands_.operand(each);
      return value.text() != nullptr && !value.text()->empty() && !is_device_(*value.text());
    });
  }

  const SqlOutline& sql_;
  Operands& operands_;
  const IsDevice& is_device_;
};

}  // namespace

std::optional<Operand::Namesake> namesake_in(const Catalog::Stream& table, bool prefixed,
                                             const std::string& column) {
  const auto has_name = [&column](const auto& each) { return lower(each.declared) == column; };
  if (std::ranges::none_of(table.columns, has_name)) return std::nullopt;
  std::optional<Operand::Namesake> found;
  for (const TableColumn& each : columns_of(table, prefixed)) {
    const bool is_device_tag = each.kind == TableColumn::Kind::tag && each.declared == "device";
    if (has_name(each) && (!found || is_device_tag))
      found = {lower(each.name), device_column_of(table), is_device_tag};
  }
  return found;
}

Result<void> check_device_names(const SqlOutline& outline, Operands& operands,
                                const IsDevice& is_device, ReadSet* read_set, bool is_saved) {
  DeviceCheck check(outline, operands, is_device);
  for (std::size_t at = 0; at < outline.words.size(); ++at) {
    const bool keeps_meaning = is_saved || at < outline.statement;
    std::string doubt = check.doubt_at(at, keeps_meaning);
    if (doubt.empty() && !keeps_meaning) doubt = check.doubt_in_options(at);
    if (doubt.empty()) continue;
    if (!keeps_meaning) return Error{Errc::invalid_argument, std::move(doubt), kAmbiguousDevice};
    read_set->warn(Warning::Code::approximate, kDoubtfulSql, std::move(doubt));
  }
  return {};
}

}  // namespace dunlin::query
