#include "common/series/warnings/read_set.h"

#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/series/rollups/expired_time.h"

namespace dunlin::series {

namespace {

constexpr std::size_t kExamplesMax = 5;

std::string listed_examples(const std::set<std::string>& examples) {
  std::string text;
  std::size_t count = 0;
  for (const std::string& each : examples) {
    if (count++ == kExamplesMax) return text + ", and more";
    text += (text.empty() ? "" : ", ") + each;
  }
  return text;
}

std::string sentence_of(storage::Gap::Reason reason, const ReadSet::Lack& lack) {
  std::string which = lack.streams.contains("") ? "" : " of " + listed_examples(lack.streams);
  if (!lack.devices.empty()) which += " from " + listed_examples(lack.devices);
  if (lack.times.first >= 0 && lack.times.last <= kLatestUtc)
    which += " between " + utc_text(lack.times.first) + " and " + utc_text(lack.times.last);
  switch (reason) {
    using enum storage::Gap::Reason;
    case age:
      return "Retention has deleted older readings" + which + ".";
    case size:
      return "Retention has deleted older readings" + which + ", to stay within max_bytes.";
    case late:
      return "The answer leaves out points" + which +
             ". They came when only rollups were left of their times, which may count them "
             "already.";
    case damaged:
      return "Damage on the disk has destroyed readings" + which + ".";
    case rolled_back:
      return "The answer lacks rollups" + which +
             ", because they count revoked or replaced entries.";
    case missing:
      break;
  }
  return "This gateway lacks readings" + which + " that another gateway has stored.";
}

// Says how to read the rollups that remain.
ReadSet::Advice advice_for(const ReadSet::Lack& lack) {
  const std::string& stream = *lack.streams.rbegin();
  const bool plain = !stream.empty() && !std::isdigit(static_cast<unsigned char>(stream[0])) &&
                     std::ranges::all_of(stream, [](unsigned char each) {
                       return std::isalnum(each) != 0 || each == '_';
                     });
  return {"buckets",
          "Ask for buckets, such as " + (plain ? stream : "STREAM") +
              "('1h') in SQL, GROUP BY time(1h) in InfluxQL, or --every 1h in an export."};
}

std::string with_examples(const std::string& sentence, const std::set<std::string>& examples) {
  return sentence + " " + listed_examples(examples) + ".";
}

}  // namespace

void warn_of_hourly(ReadSet& read_set, const std::string& stream) {
  if (read_set.hourly.size() <= kExamplesMax) read_set.hourly.insert(stream);
}

std::string ReadSet::hourly_warning() const {
  if (hourly.empty()) return "";
  return with_examples(
      "Retention has left only hourly rollups, so one point stands for a whole hour. "
      "Shorter buckets and ranges cannot divide the expired hours of",
      hourly);
}

void ReadSet::add_gap(const storage::Gap& gap, const std::string& stream,
                      const std::string& device) {
  expired = expired || gap.is_retention();
  Lack& lack = gaps[{gap.reason, gap.rolled_up}];
  if (lack.streams.size() <= kExamplesMax || stream.empty()) lack.streams.insert(stream);
  if (lack.devices.size() <= kExamplesMax && !device.empty()) lack.devices.insert(device);
  lack.times.extend(gap.times);
}

bool ReadSet::has_room(std::string_view sentence) const {
  const auto known = findings_.find(sentence);
  return known == findings_.end() || known->second.examples.size() <= kExamplesMax;
}

void ReadSet::warn(Warning::Code code, const std::string& sentence, std::string example,
                   const Advice& advice) {
  if (has_room(sentence))
    findings_.try_emplace(sentence, Finding{code, advice})
        .first->second.examples.insert(std::move(example));
}

bool ReadSet::add_hidden_word(const std::string& field, std::string_view word) {
  if (is_missing(word)) return false;
  warn(Warning::Code::incomplete,
       "InfluxQL leaves out the words of a field that also has numbers. SQL, or ::string, shows "
       "the words of",
       field);
  return true;
}

void ReadSet::add_unit(const std::string& field, const std::string& unit) {
  std::set<std::string>& known = units_[field];
  if (!unit.empty() && known.size() <= kExamplesMax) known.insert(unit);
}

Warnings ReadSet::warnings() const {
  Warnings all;
  for (const Note& note : notes()) all.push_back({note.code, note.text()});
  return all;
}

std::vector<ReadSet::Note> ReadSet::notes() const {
  using Code = Warning::Code;
  std::vector<Note> all;
  const auto add = [&all](Code code, std::string text) { all.push_back({code, std::move(text)}); };
  if (!withheld.empty() && !withheld.exact()) all.push_back(withheld.note());
  bool explained = false;
  for (const auto& [kind, lack] : gaps) {
    add(Code::incomplete, sentence_of(kind.first, lack));
    if (kind.second) {
      all.back().finding += " Hourly rollups remain.";
      all.back().advice = advice_for(lack);
    }
    explained = explained || storage::Gap{.reason = kind.first}.is_retention();
  }
  if (expired && !explained) {
    add(Code::incomplete,
        "Retention has deleted older readings, so the answer may lack some. Their hourly rollups "
        "cannot answer this question.");
  }
  if (!hourly.empty()) add(Code::approximate, hourly_warning());
  std::set<std::string> mixed;
  for (const auto& [field, units] : units_) {
    if (units.size() > 1) mixed.insert(field + " (" + listed_examples(units) + ")");
  }
  if (!mixed.empty()) {
    add(Code::mixed, "The answer mixes values of different units, without converting them: " +
                         listed_examples(mixed) + ". Select the times or devices of one unit.");
  }
  for (const auto& [sentence, finding] : findings_)
    all.push_back({finding.code, with_examples(sentence, finding.examples), finding.advice});
  return all;
}

}  // namespace dunlin::series
