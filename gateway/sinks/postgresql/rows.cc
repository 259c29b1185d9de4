#include "gateway/sinks/postgresql/rows.h"

#include <algorithm>
#include <charconv>
#include <cmath>

#include "common/storage/row_values.h"
#include "gateway/sinks/postgresql/connection.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kCopyPieceBytes = 64 << 10;

std::int64_t day_number(UtcMicros time) {
  return time / kUtcDay - (time % kUtcDay < 0 ? 1 : 0);
}

// Returns the date of a day, or nothing outside the years 1 to 9999.
std::optional<std::chrono::year_month_day> date_of(std::int64_t day) {
  constexpr std::int64_t kFirst = -719'162, kLast = 2'932'896;
  if (day < kFirst || day > kLast) return std::nullopt;
  return std::chrono::sys_days(std::chrono::days(static_cast<int>(day)));
}

template <typename Number>
void append_number(std::string& out, Number value) {
  char digits[32];
  out.append(digits, std::to_chars(digits, std::end(digits), value).ptr);
}

void append_decimal(std::string& out, std::int64_t mantissa, std::size_t decimals) {
  // Line protocol declares six decimals, and a numeric column would show all their zeros.
  for (const bool trims = decimals >= 6; trims && decimals > 0 && mantissa % 10 == 0; --decimals)
    mantissa /= 10;
  const std::size_t begin = out.size() + (mantissa < 0 ? 1 : 0);
  append_number(out, mantissa);
  if (decimals == 0) return;
  if (const std::size_t digits = out.size() - begin; digits <= decimals)
    out.insert(begin, decimals + 1 - digits, '0');
  out.insert(out.size() - decimals, 1, '.');
}

// Formats times for COPY. Caches the date, because consecutive readings nearly always share it.
class TimeFormatter {
 public:
  void append(std::string& out, std::optional<UtcMicros> time) {
    if (time && day_number(*time) != day_) set_day(day_number(*time));
    if (!time || !valid_) return void(out += "\\N");
    const std::int64_t micros = *time - day_ * kUtcDay, seconds = micros / 1'000'000;
    put(11, 2, seconds / 3600);
    put(14, 2, seconds / 60 % 60);
    put(17, 2, seconds % 60);
    put(20, 6, micros % 1'000'000);
    out += text_;
  }

 private:
  void put(std::size_t at, std::size_t digits, std::int64_t value) {
    for (; digits-- > 0; value /= 10) text_[at + digits] = static_cast<char>('0' + value % 10);
  }
  void set_day(std::int64_t day) {
    const auto date = date_of(day_ = day);
    if (!(valid_ = date.has_value())) return;
    put(0, 4, int{date->year()});
    put(5, 2, unsigned{date->month()});
    put(8, 2, unsigned{date->day()});
  }

  std::int64_t day_ = 0;
  bool valid_ = true;
  std::string text_ = "1970-01-01 00:00:00.000000+00";
};

struct Source {
  const series::FieldColumn* values = nullptr;
  std::size_t decimals = 0;
  bool is_tag = false;

  // Returns the kind of a value. A tag has either a text that is not empty, or no value.
  CellTag kind(std::size_t at) const {
    if (values == nullptr || (is_tag && values->tag_value(at).empty())) return CellTag::missing;
    return values->tag(at);
  }
};

std::size_t decimals_of(const Field& field) {
  return field.type == FieldType::decimal ? field.decimals : 0;
}

Source source_at(const Block& block, std::size_t index) {
  const Field& field = block.fields()[index];
  return {block.values(index), decimals_of(field), field.type == FieldType::tag};
}

Source source_of(const Block& block, const std::string& name) {
  const auto field = std::ranges::find(block.fields(), name, &Field::name);
  if (field == block.fields().end()) return {};
  return source_at(block, static_cast<std::size_t>(field - block.fields().begin()));
}

bool is_exact_double(std::int64_t mantissa, bool decimal) {
  const std::int64_t exact = decimal ? 999'999'999'999'999 : std::int64_t{1} << 53;
  return mantissa <= exact && mantissa >= -exact;
}

bool holds(NumberRange range, const Source& source, std::size_t at) {
  if (range == NumberRange::all || range == NumberRange::none) return range == NumberRange::all;
  const CellTag tag = source.values->tag(at);
  if (tag == CellTag::real) return range == NumberRange::doubles;
  if (tag != CellTag::integer) return true;
  if (range == NumberRange::integers) return source.decimals == 0;
  return range == NumberRange::doubles &&
         is_exact_double(source.values->integer(at), source.decimals > 0);
}

bool holds(TextRange range, std::string_view text) {
  return range == TextRange::all ||
         range == (text.size() > kIndexedTextMax ? TextRange::longer : TextRange::indexed);
}

void append_value(std::string& out, const Source& source, std::size_t at,
                  const CopyColumn& column) {
  const CellTag tag = source.kind(at);
  const auto is_taken = [&] {
    if (tag == CellTag::text) return holds(column.texts, source.values->text(at));
    return holds(column.range, source, at) && !holds(column.other_range, source, at);
  };
  if (tag == CellTag::missing || !is_taken()) {
    out += "\\N";
  } else if (tag == CellTag::integer) {
    append_decimal(out, source.values->integer(at), source.decimals);
  } else if (tag == CellTag::text) {
    append_copy_text(out, source.values->text(at));
  } else if (tag != CellTag::real) {
    out += tag == CellTag::yes ? '1' : '0';
  } else if (const double value = source.values->real(at); std::isnan(value)) {
    out += "NaN";
  } else {
    append_number(out, value);
  }
}

void note_kinds(ValueKinds& kinds, const Source& source, const series::SegmentRows::Part& part) {
  const bool decimal = source.decimals > 0;
  for (std::size_t at = part.begin; at < part.end; ++at) {
    const CellTag tag = source.kind(at);
    if (tag == CellTag::integer) {
      (decimal ? kinds.fractions : kinds.integers) = true;
      kinds.wide = kinds.wide || !is_exact_double(source.values->integer(at), decimal);
    }
    kinds.fractions = kinds.fractions || tag == CellTag::real;
    if (tag == CellTag::text) {
      kinds.texts = true;
      kinds.tag = kinds.tag || source.is_tag;
      kinds.long_texts = kinds.long_texts || source.values->text(at).size() > kIndexedTextMax;
    }
    kinds.booleans = kinds.booleans || tag == CellTag::yes || tag == CellTag::no;
  }
}

}  // namespace

TableNeeds needs_of(const std::vector<Block>& blocks) {
  TableNeeds needs;
  const series::Catalog::Shape* shape = nullptr;
  std::vector<ValueKinds*> kinds;  // for each field of `shape`
  std::optional<std::int64_t> day;
  for (const Block& block : blocks) {
    if (std::exchange(shape, block.part.columns->shape) != block.part.columns->shape) {
      kinds.clear();
      for (const Field& field : block.fields()) {
        kinds.push_back(&needs.fields[field.name]);
        kinds.back()->units.insert(field.unit);
        needs.tags = needs.tags || field.type == FieldType::tag;
      }
    }
    needs.points = needs.points || block.has_points();
    for (std::size_t i = 0; i < kinds.size(); ++i)
      note_kinds(*kinds[i], source_at(block, i), block.part);
    for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
      const std::optional<UtcMicros> time = block.part.time(at);
      if (!time || std::exchange(day, day_number(*time)) == day_number(*time)) continue;
      const auto date = date_of(*day);
      const int year = date ? int{date->year()} : 0;
      if (year >= kFirstPartitionYear && year < kEndPartitionYear)
        needs.months.insert(year * 12 + static_cast<int>(unsigned{date->month()}) - 1);
    }
  }
  std::erase_if(needs.fields,
                [](const auto& field) { return !field.second.numbers() && !field.second.texts; });
  return needs;
}

std::string point_times_sql(const std::vector<Block>& blocks) {
  std::map<std::string, std::set<UtcMicros>> by_node;
  for (const Block& block : blocks) {
    std::set<UtcMicros>& times = by_node[block.log->node];
    for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
      const std::optional<UtcMicros> time = block.part.time(at);
      if (time && block.is_point(at)) times.insert(times.end(), *time);
    }
  }
  std::string node_list, time_list;
  TimeFormatter formatter;
  for (const auto& [node, times] : by_node) {
    for (const UtcMicros time : times) {
      if (!date_of(day_number(time))) continue;
      if (!node_list.empty()) {
        node_list += ',';
        time_list += ',';
      }
      node_list += node;
      formatter.append(time_list, time);
    }
  }
  return "unnest('{" + node_list + "}'::text[], '{" + time_list +
         "}'::timestamptz[]) written (node, time)";
}

Result<void> format_copy(const std::vector<Block>& blocks, const CopyLayout& layout,
                         const std::function<Result<void>(std::string_view)>& send) {
  const std::vector<CopyColumn>& columns = layout.columns;
  std::string out, origin, ending = "\n";
  TimeFormatter times;
  std::vector<Source> sources;
  const series::SegmentRows::Columns* segment = nullptr;
  for (const Block& block : blocks) {
    if (std::exchange(segment, block.part.columns) != block.part.columns) {
      sources.clear();
      for (const CopyColumn& column : columns) sources.push_back(source_of(block, column.field));
      origin = block.log->node + '\t';
      append_copy_text(origin, block.log->name);
      origin += '\t' + block.log->epoch + '\t' +
                std::to_string(storage::stored(block.log->log.track.value)) + '\t';
      if (layout.tags) {
        const std::string list = tag_list(block.fields());
        ending = '\t' + (list.empty() ? "\\N" : list) + '\n';
      }
    }
    for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
      out += origin;
      append_number(out, block.part.seq);
      out += '\t';
      append_number(out, block.row(at));
      out += '\t';
      times.append(out, block.part.time(at));
      for (std::size_t i = 0; i < columns.size(); ++i) {
        out += '\t';
        append_value(out, sources[i], at, columns[i]);
      }
      if (layout.points) out += block.is_point(at) ? '\t' + std::to_string(block.logged) : "\t\\N";
      out += ending;
      if (out.size() < kCopyPieceBytes) continue;
      DUNLIN_TRY(send(out));
      out.clear();
    }
  }
  return send(out);
}

}  // namespace dunlin::gateway
