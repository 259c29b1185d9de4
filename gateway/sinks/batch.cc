#include "gateway/sinks/batch.h"

#include <algorithm>

#include "common/base/sha256.h"
#include "common/core/log/points.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kIdentifierMax = 48, kIdentifierHashDigits = 10;

bool fits_identifier(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' ||
         c == '-';
}

std::string identifier_with_hash(std::string_view name) {
  std::string plain(name.substr(0, kIdentifierMax - kIdentifierHashDigits - 2));
  std::ranges::replace_if(plain, std::not_fn(fits_identifier), '_');
  return plain + "__" + to_hex(sha256(as_bytes(name))).substr(0, kIdentifierHashDigits);
}

}  // namespace

std::string name_of_copy(const TableCopy& copy) {
  return copy.replicated ? "table_" + identifier(copy.name) : copy.name;
}

std::int64_t Block::nanos(std::size_t at) const {
  const auto field = std::ranges::find(fields(), kNanosField, &Field::name);
  if (field == fields().end()) return 0;
  const series::FieldColumn* const cells =
      values(static_cast<std::size_t>(field - fields().begin()));
  if (cells == nullptr || cells->tag(at) != CellTag::integer) return 0;
  return std::clamp<std::int64_t>(cells->integer(at), 0, 999);
}

bool is_measured(const Field& field) {
  return field.type != FieldType::tag && field.name != kNanosField && !field.name.empty();
}

// A name with "__" gets a hash, too. So a device cannot choose a name that collides with a name
// that we generate, because those all contain "__".
std::string identifier(std::string_view name) {
  const bool fits = !name.empty() && name.size() <= kIdentifierMax &&
                    name.find("__") == name.npos && std::ranges::all_of(name, fits_identifier);
  return fits ? std::string(name) : identifier_with_hash(name);
}

bool is_system_column(std::string_view name) {
  constexpr std::string_view kNames[] = {"tableoid", "xmin", "xmax", "cmin", "cmax", "ctid"};
  return std::ranges::count(kNames, name) > 0;
}

std::string column_of_field(std::string_view field) {
  constexpr std::string_view kFixed[] = {"time", "node", "name", "epoch", "track", "seq", "row"};
  const bool taken = std::ranges::count(kFixed, field) > 0 || is_system_column(field);
  return taken ? std::string(field) + "__field" : identifier(field);
}

std::string tag_list(const std::vector<Field>& fields) {
  std::string list;
  for (const Field& field : fields) {
    if (field.type == FieldType::tag && !field.name.empty())
      list += (list.empty() ? "" : " ") + column_of_field(field.name);
  }
  return list;
}

Entries only_logs(Entries entries, const std::vector<LogId>& logs) {
  if (logs.empty()) return entries;
  Entries wanted;
  for (const LogId& log : logs) wanted.insert(entries.extract(log));
  return wanted;
}

}  // namespace dunlin::gateway
