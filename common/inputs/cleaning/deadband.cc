#include "common/inputs/cleaning/deadband.h"

#include <algorithm>
#include <cmath>

#include "common/base/random.h"
#include "common/formats/number.h"
#include "common/inputs/cleaning/reading_filter.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kDeadbandFieldsMax = 16'384;
constexpr double kExactIntegerMax = 0x1.0p53;
// Keeps rounding from deciding about a step of exactly the deadband, such as from 0.3 to 0.4.
constexpr double kRoundingFactor = 1 + 1e-9;

// std::hash has only 32 bits on some devices.
std::uint64_t text_hash(std::uint64_t hash, std::string_view text) {
  for (const char c : text) hash = Random(hash ^ static_cast<unsigned char>(c)).next();
  return Random(hash + text.size()).next();
}

std::uint64_t series_hash(const Reading& reading) {
  std::uint64_t sum = text_hash(0, reading.stream);  // the order of the tags does not matter
  for (const NamedValue& value : reading.values) {
    if (value.is_tag() && !value.text.empty())
      sum += text_hash(text_hash(1, value.field.name), value.text);
  }
  return sum;
}

// Times are foreign input, so their difference may not fit into a signed number.
bool lie_apart(std::int64_t a, std::int64_t b, Duration distance) {
  return static_cast<std::uint64_t>(std::max(a, b)) - static_cast<std::uint64_t>(std::min(a, b)) >=
         static_cast<std::uint64_t>(distance.count());
}

}  // namespace

Deadband::Stored Deadband::stored_form(const NamedValue& value, const Stamp& stamp) {
  const Cell::Kind kind = value.cell.kind;
  const std::string text = spelling_of(value);
  const bool is_number = kind == Cell::Kind::integer || kind == Cell::Kind::real;
  double number = is_number ? parse_real(text).value_or(NAN) : NAN;
  if (kind == Cell::Kind::integer && std::fabs(number) >= kExactIntegerMax) number = NAN;
  return {number, text_hash(static_cast<std::uint64_t>(kind), text), stamp.time_us, stamp.time_us,
          stamp.provisional};
}

std::optional<double> Deadband::width_of(const NamedValue& value) const {
  if (value.is_tag()) return std::nullopt;
  const auto own = options_.fields.find(value.field.name);
  return own == options_.fields.end() ? options_.all : own->second;
}

bool Deadband::is_news(const Stored& last, const Stored& next, double width) const {
  if (last.disturbed || next.provisional != last.provisional || next.time_us < last.newest_us ||
      lie_apart(next.time_us, last.time_us, options_.pause_max))
    return true;
  return next.exact != last.exact &&
         !(std::fabs(next.number - last.number) <= width * kRoundingFactor);
}

void Deadband::remember(std::uint64_t key, const Stored& next) {
  if (const auto known = stored_.find(key); known != stored_.end()) {
    Stored& last = known->second;
    // After a longer step back, the clock has been set, and the series goes on from there.
    const bool late = next.provisional == last.provisional && next.time_us < last.newest_us &&
                      !lie_apart(next.time_us, last.newest_us, options_.pause_max);
    if (!late) last = next;
    last.disturbed = late;
    return;
  }
  if (stored_.size() >= kDeadbandFieldsMax && refused_++ % kDeadbandFieldsMax == 0) {
    std::erase_if(stored_, [&](const auto& each) {
      return lie_apart(next.time_us, each.second.time_us, options_.pause_max);
    });
  }
  if (stored_.size() < kDeadbandFieldsMax) stored_.emplace(key, next);
}

bool Deadband::keeps(const Reading& reading, Stamp stamp) {
  if (options_.empty()) return true;
  if (reading.time_us) stamp = {*reading.time_us, false};
  const std::uint64_t series = series_hash(reading);
  std::vector<std::pair<std::uint64_t, Stored>> fields;
  bool news = false, has_width = false, has_known = false;
  const std::lock_guard lock(mutex_);
  for (const NamedValue& value : reading.values) {
    if (value.is_tag()) continue;
    const std::optional<double> width = width_of(value);
    const auto& [key, next] =
        fields.emplace_back(text_hash(series, value.field.name), stored_form(value, stamp));
    const auto last = stored_.find(key);
    has_width = has_width || width;
    has_known = has_known || last != stored_.end();
    news = news || last == stored_.end() || is_news(last->second, next, width.value_or(0));
  }
  if (!has_width && !has_known) return true;
  const bool kept = news || !has_width;
  for (const auto& [key, next] : fields) {
    if (kept) remember(key, next);
    if (!kept) stored_.at(key).newest_us = next.time_us;
  }
  return kept;
}

void Deadband::forget() {
  const std::lock_guard lock(mutex_);
  stored_.clear();
}

}  // namespace dunlin::inputs
