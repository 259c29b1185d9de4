#include "common/base/time_zone.h"

#include <algorithm>
#include <chrono>
#include <string>

#include "common/base/files.h"

namespace dunlin {

namespace {

constexpr std::int64_t kDay = 86400;

std::int64_t days_from(std::int64_t year, int month, int day) {
  using namespace std::chrono;
  const year_month_day date{std::chrono::year(static_cast<int>(year)),
                            std::chrono::month(static_cast<unsigned>(month)),
                            std::chrono::day(static_cast<unsigned>(day))};
  return sys_days(date).time_since_epoch().count();
}

std::int64_t year_of(std::int64_t seconds) {
  using namespace std::chrono;
  const auto days = floor<std::chrono::days>(sys_seconds(std::chrono::seconds(seconds)));
  return static_cast<int>(year_month_day(days).year());
}

bool is_letter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

}  // namespace

// Parses a POSIX TZ string such as "CET-1CEST,M3.5.0,M10.5.0/3". Its offsets are positive west of
// Greenwich.
class TimeZone::RuleParser {
 public:
  explicit RuleParser(std::string_view text) : text_(text) {}

  std::optional<Rule> run() {
    Rule rule;
    if (!name() || !hours(rule.standard)) return std::nullopt;
    rule.standard = rule.summer = -rule.standard;
    if (text_.empty()) return rule;
    if (!name()) return std::nullopt;
    rule.summer = rule.standard + 3600;
    if (!text_.empty() && text_.front() != ',') {
      if (!hours(rule.summer)) return std::nullopt;
      rule.summer = -rule.summer;
    }
    std::array<Change, 2> changes;
    for (Change& change : changes) {
      if (!take(',') || !read(change)) return std::nullopt;
    }
    rule.changes = changes;
    return text_.empty() ? std::optional(rule) : std::nullopt;
  }

 private:
  bool take(char c) {
    if (!text_.starts_with(c)) return false;
    text_.remove_prefix(1);
    return true;
  }
  bool name() {
    const bool quoted = take('<');
    const std::size_t size = text_.size();
    while (!text_.empty() && (quoted ? text_.front() != '>' : is_letter(text_.front()))) {
      text_.remove_prefix(1);
    }
    return size - text_.size() >= 3 && (!quoted || take('>'));
  }
  bool number(int low, int high, int& out) {
    std::size_t digits = 0;
    for (out = 0; digits < text_.size() && digits < 4; ++digits) {
      const char c = text_[digits];
      if (c < '0' || c > '9') break;
      out = out * 10 + (c - '0');
    }
    text_.remove_prefix(digits);
    return digits > 0 && out >= low && out <= high;
  }
  // Parses [+-]h[:mm[:ss]] and returns seconds.
  bool hours(std::int64_t& out) {
    const bool minus = take('-');
    if (!minus) take('+');
    int h = 0, m = 0, s = 0;
    if (!number(0, 167, h)) return false;
    if (take(':') && !number(0, 59, m)) return false;
    if (take(':') && !number(0, 59, s)) return false;
    out = (h * 3600 + m * 60 + s) * (minus ? -1 : 1);
    return true;
  }
  bool read(Change& out) {
    bool good = false;
    if (take('M')) {
      out.kind = Change::Kind::month_week_day;
      good = number(1, 12, out.month) && take('.') && number(1, 5, out.week) && take('.') &&
             number(0, 6, out.day);
    } else if (take('J')) {
      out.kind = Change::Kind::day_without_leap;
      good = number(1, 365, out.day);
    } else {
      out.kind = Change::Kind::day_of_year;
      good = number(0, 365, out.day);
    }
    return good && (!take('/') || hours(out.second));
  }

  std::string_view text_;
};

std::int64_t TimeZone::Change::in(std::int64_t year) const {
  std::int64_t days = 0;
  switch (kind) {
    case Kind::day_of_year:
      days = days_from(year, 1, 1) + day;
      break;
    case Kind::day_without_leap: {
      const bool leap = std::chrono::year(static_cast<int>(year)).is_leap();
      days = days_from(year, 1, 1) + day - 1 + (leap && day >= 60 ? 1 : 0);
      break;
    }
    case Kind::month_week_day: {
      const std::int64_t first = days_from(year, month, 1);
      const std::int64_t weekday = ((first + 4) % 7 + 7) % 7;  // 1970-01-01 was a Thursday
      days = first + (day - weekday + 7) % 7 + (week - 1) * 7;
      const std::int64_t next =
          month == 12 ? days_from(year + 1, 1, 1) : days_from(year, month + 1, 1);
      if (days >= next) days -= 7;
      break;
    }
  }
  return days * kDay + second;
}

std::int64_t TimeZone::Rule::offset_at(std::int64_t utc) const {
  if (!changes) return standard;
  const std::int64_t year = year_of(utc + standard);
  const std::int64_t begin = (*changes)[0].in(year)-standard;
  const std::int64_t end = (*changes)[1].in(year)-summer;
  const bool within = begin < end ? utc >= begin && utc < end : utc >= begin || utc < end;
  return within ? summer : standard;
}

std::int64_t TimeZone::offset_at(std::int64_t utc) const {
  const auto next =
      std::upper_bound(transitions_.begin(), transitions_.end(), utc,
                       [](std::int64_t at, const Transition& t) { return at < t.utc; });
  if (next == transitions_.end() && rule_) return rule_->offset_at(utc);
  return next == transitions_.begin() ? first_ : std::prev(next)->offset;
}

std::int64_t TimeZone::to_utc(std::int64_t local, std::optional<std::int64_t> previous) const {
  // Assumes that a zone's UTC offset changes at most once in two days, by a few hours at most.
  const std::int64_t before = offset_at(local - kDay), after = offset_at(local + kDay);
  const std::int64_t first = local - before, second = local - after;
  const bool first_fits = offset_at(first) == before, second_fits = offset_at(second) == after;
  if (first_fits && second_fits) return previous && *previous >= first ? second : first;
  return second_fits ? second : first;
}

Result<TimeZone> TimeZone::parse(ByteView file) {
  const Error wrong{Errc::malformed, "not a file of the tz database, version 2 or later"};
  const auto number = [&](std::size_t at, std::size_t bytes) {
    std::uint64_t value = 0;
    for (std::size_t i = 0; i < bytes; ++i) value = value << 8 | file[at + i];
    return value;
  };
  constexpr std::size_t kHeader = 44;
  struct Counts {
    std::size_t utc, standard, leaps, times, types, names;
  } counts{};
  const auto read_header = [&](std::size_t at) {
    if (file.size() < at + kHeader || as_text(file.subspan(at, 4)) != "TZif" ||
        file[at + 4] < '2') {
      return false;
    }
    std::size_t* const each[] = {&counts.utc,   &counts.standard, &counts.leaps,
                                 &counts.times, &counts.types,    &counts.names};
    for (std::size_t i = 0; i < 6; ++i)
      *each[i] = static_cast<std::size_t>(number(at + 20 + i * 4, 4));
    return std::all_of(std::begin(each), std::end(each), [](auto* n) { return *n < 100'000; });
  };
  if (!read_header(0)) return wrong;
  std::size_t at = kHeader + counts.times * 5 + counts.types * 6 + counts.names + counts.leaps * 8 +
                   counts.standard + counts.utc;
  if (!read_header(at)) return wrong;
  at += kHeader;
  const std::size_t kinds = at + counts.times * 8, types = kinds + counts.times;
  const std::size_t end =
      types + counts.types * 6 + counts.names + counts.leaps * 12 + counts.standard + counts.utc;
  if (counts.types == 0 || end > file.size()) return wrong;
  const auto offset_of = [&](std::size_t type) {
    return std::int64_t{static_cast<std::int32_t>(number(types + type * 6, 4))};
  };
  TimeZone zone;
  zone.first_ = offset_of(0);
  for (std::size_t i = 0; i < counts.times; ++i) {
    const std::size_t type = file[kinds + i];
    const auto utc = static_cast<std::int64_t>(number(at + i * 8, 8));
    const bool ordered = zone.transitions_.empty() || zone.transitions_.back().utc < utc;
    if (type >= counts.types || !ordered) return wrong;
    zone.transitions_.push_back({utc, offset_of(type)});
  }
  std::string_view footer = as_text(file.subspan(end));
  if (footer.size() < 2 || footer.front() != '\n' || footer.back() != '\n') return wrong;
  footer = footer.substr(1, footer.size() - 2);
  if (!footer.empty()) {
    zone.rule_ = RuleParser(footer).run();
    if (!zone.rule_) return wrong;
  }
  return zone;
}

Result<TimeZone> TimeZone::from(std::string_view name) {
  const bool plain = std::all_of(name.begin(), name.end(), [](char c) {
    return is_letter(c) || (c >= '0' && c <= '9') || c == '_' || c == '-' || c == '+' || c == '/';
  });
  const Error unknown{Errc::invalid_argument,
                      (plain ? '"' + std::string(name) + '"' : "this") +
                          " is not a time zone, such as \"Europe/Berlin\", \"+01:00\" or "
                          "\"CET-1CEST,M3.5.0,M10.5.0/3\""};
  TimeZone zone;
  std::string_view offset = name;
  if (offset.starts_with("UTC") || offset.starts_with("GMT")) offset.remove_prefix(3);
  if (offset.empty() && !name.empty()) return zone;
  const bool rule = name.find(',') != std::string_view::npos;
  if (rule || offset.starts_with('+') || offset.starts_with('-')) {
    // Users write offsets as positive east of Greenwich; POSIX uses the opposite sign.
    std::string text = rule ? std::string(name) : "UTC" + std::string(offset);
    if (!rule) text[3] = offset.front() == '+' ? '-' : '+';
    if (!rule && text.size() == 8 && text.find(':') == std::string::npos) text.insert(6, 1, ':');
    zone.rule_ = RuleParser(text).run();
    if (!zone.rule_) return unknown;
    return zone;
  }
  if (name.empty() || !plain || name.front() == '/') return unknown;
  const std::string path =
      name == "local" ? "/etc/localtime" : "/usr/share/zoneinfo/" + std::string(name);
  const Result<std::string> file = read_small_file(path);
  if (file.ok()) return parse(as_bytes(*file));
  return {Errc::not_found,
          file.error().context + ": unknown to this system, whose package tzdata may be missing"};
}

}  // namespace dunlin
