#include "gateway/sinks/journal.h"

#include <sstream>

#include "common/fleet/update/files.h"

namespace dunlin::gateway {

Result<Journal> Journal::parse(std::string_view text) {
  const Error damaged{
      Errc::corrupt,
      "is damaged; delete it, and the sink sends everything again; for a sink of the type files, "
      "move its whole folder away instead, or lines will be doubled"};
  std::istringstream lines{std::string(text)};
  Journal journal;
  if (!(lines >> journal.mark)) return damaged;
  while (!(lines >> std::ws).eof()) {
    std::int64_t key = 0;
    std::string id;
    Interval range;
    lines >> key >> id >> range.first >> range.last;
    const Result<LogId> log = LogId::from_string(id);
    if (!lines || !log.ok() || range.first == 0 || range.first > range.last || range.last > kSeqMax)
      return damaged;
    journal.records[key][*log].insert(range);
  }
  return journal;
}

Result<Journal> Journal::read(const std::string& path) {
  const Result<Bytes> text = update::read_part(path, {0, SIZE_MAX});
  if (!text.ok()) return text.error().code == Errc::not_found ? Result(Journal()) : text.error();
  Result<Journal> journal = parse(as_text(*text));
  if (!journal.ok()) return {Errc::corrupt, path + " " + journal.error().context};
  return journal;
}

std::string Journal::text() const {
  std::ostringstream lines;
  lines << mark << '\n';
  for (const auto& [key, entries] : records) {
    for (const auto& [log, set] : entries) {
      for (const Interval& range : set.intervals())
        lines << key << ' ' << log.to_string() << ' ' << range.first << ' ' << range.last << '\n';
    }
  }
  return lines.str();
}

Entries Journal::all() const {
  Journal merged;
  for (const auto& [key, entries] : records) merged.add(0, entries);
  return std::move(merged.records[0]);
}

void Journal::add(std::int64_t key, const Entries& entries) {
  for (const auto& [log, set] : entries) {
    if (!set.empty()) records[key][log].insert(set);
  }
}

void Journal::erase(const Entries& entries) {
  for (auto& [key, held] : records) {
    for (const auto& [log, set] : entries) {
      if (const auto found = held.find(log); found != held.end()) found->second.erase(set);
    }
  }
}

}  // namespace dunlin::gateway
