#include "common/node/completeness.h"

#include <nlohmann/json.hpp>
#include <unordered_map>
#include <unordered_set>

#include "common/base/text/text.h"
#include "common/base/time/time_parser.h"
#include "common/query/warnings_json.h"
#include "common/series/snapshot.h"

namespace dunlin::node {

namespace {

using GapKind = MissingReadings::Gap::Kind;
constexpr UtcMicros kEver = MissingReadings::kEver, kOpen = MissingReadings::kOpen;
constexpr const char* kGapKinds[] = {"behind", "silent", "lost", "scheduled", "cut"};
constexpr std::size_t kListedOfKind = 20, kNamedOfKind = 3;

bool is_touched(const MissingReadings::Gap& gap, const series::ReadSet& read_set) {
  return gap.after < read_set.time_max && (gap.before > read_set.time_min || gap.before == kOpen) &&
         (read_set.devices.has(gap.node) || read_set.devices.has(gap.name));
}

// Returns the ids of the selected devices that have declared one of the selected streams.
std::unordered_set<std::string_view> devices_of(const series::Catalog& catalog,
                                                const series::ReadSet& read_set) {
  std::unordered_set<const series::Catalog::Stream*> streams;
  for (const auto* known : {&catalog.streams(), &catalog.tables()}) {
    for (const std::string& name : read_set.streams.listed()) {
      if (const auto found = known->find(name); found != known->end())
        streams.insert(&found->second);
    }
  }
  const auto is_selected = [&](const auto& definition) {
    return read_set.streams.has_all() || streams.contains(definition.second->stream) ||
           streams.contains(definition.second->table);
  };
  std::unordered_set<std::string_view> devices;
  for (const series::Catalog::Log& log : catalog.logs()) {
    if ((read_set.devices.has(log.node) || read_set.devices.has(log.name)) &&
        std::ranges::any_of(*log.definitions, is_selected))
      devices.insert(log.node);
  }
  return devices;
}

nlohmann::json time_or_null(UtcMicros time) {
  return time == kEver || time == kOpen ? nlohmann::json() : nlohmann::json(time);
}

nlohmann::json withheld_json(const series::ReadSet::Withheld& withheld) {
  if (withheld.empty()) return nullptr;
  return {{"summarised", withheld.summarised},
          {"lacking", withheld.lacking},
          {"cut_seconds", withheld.cut_seconds},
          {"note", withheld.note().text()}};
}

}  // namespace

bool Completeness::is_in_doubt(const MissingReadings& missing, const series::ReadSet& read_set) {
  if (read_set.empty()) return false;
  return !missing.doubt.empty() || !read_set.withheld.empty() || !read_set.warnings().empty() ||
         std::ranges::any_of(missing.gaps,
                             [&](const Gap& gap) { return is_touched(gap, read_set); });
}

Completeness::Completeness(const MissingReadings& missing, const series::Catalog& catalog,
                           series::ReadSet read_set)
    : read_set_(std::move(read_set)) {
  if (read_set_.empty()) return;
  doubt_ = missing.doubt;
  if (!doubt_.empty() && catalog.scope().is_limited())  // the sentence may name other nodes
    doubt_ = "The gateway cannot tell now whether it has all readings.";
  std::unordered_set<std::string_view> devices = devices_of(catalog, read_set_), affected;
  std::unordered_map<std::string_view, std::size_t> places[std::size(kGapKinds)], uncounted;
  for (const Gap& gap : missing.gaps) {
    if (!is_touched(gap, read_set_) || !(gap.any_stream || devices.contains(gap.node))) continue;
    if (!catalog.scope().has(gap.node)) continue;
    devices.insert(gap.node);
    affected.insert(gap.node);
    auto& alike = gap.kind == GapKind::lost && gap.readings == 0
                      ? uncounted
                      : places[static_cast<std::size_t>(gap.kind)];
    const auto [place, first] = alike.emplace(gap.node, gaps_.size());
    if (first) {
      gaps_.push_back(gap);
      continue;
    }
    Gap& joined = gaps_[place->second];
    joined.before = std::max(joined.before, gap.before);
    joined.readings += gap.readings;
  }
  devices_ = devices.size();
  affected_ = affected.size();
}

std::optional<UtcMicros> Completeness::may_change_from() const {
  std::optional<UtcMicros> from;
  if (!doubt_.empty()) from = kEver;
  for (const Gap& gap : gaps_) {
    if (gap.kind != GapKind::lost && gap.kind != GapKind::cut)
      from = std::min(from.value_or(kOpen), gap.after);
  }
  return from;
}

std::string Completeness::describe(const Gap& gap) const {
  const bool bounded = gap.after != kEver;
  const std::string after = bounded ? utc_second_text(gap.after) : "";
  if (gap.kind == GapKind::scheduled) return gap.name + " sends on a schedule.";
  if (gap.kind == GapKind::cut)
    return "The size limit has cut the readings of " + gap.name +
           (bounded ? " between " + after + " and " : " before ") + utc_second_text(gap.before) +
           ".";
  if (gap.kind != GapKind::lost)
    return gap.name + " is " + kGapKinds[static_cast<std::size_t>(gap.kind)] +
           (bounded ? " since " + after : "") + ".";
  const bool within = read_set_.time_min <= gap.after && gap.before <= read_set_.time_max;
  return (gap.readings == 0 ? "The gateway has lost readings of " + gap.name
                            : gap.name + " lost " + (within ? "" : "up to ") +
                                  count_of(gap.readings, "reading")) +
         (bounded ? " between " + after + " and " : " before ") + utc_second_text(gap.before) + ".";
}

std::string Completeness::lateness() const {
  std::string text;
  const auto say = [&](const std::string& sentence) {
    if (!sentence.empty()) text += (text.empty() ? "" : " ") + sentence;
  };
  if (!gaps_.empty())
    say("The answer is complete for " + std::to_string(devices_ - affected_) + " of " +
        count_of(devices_, "device") + ".");
  for (const GapKind kind :
       {GapKind::behind, GapKind::silent, GapKind::lost, GapKind::scheduled, GapKind::cut}) {
    std::size_t count = 0;
    for (const Gap& gap : gaps_) {
      if (gap.kind == kind && ++count <= kNamedOfKind) say(describe(gap));
    }
    if (count <= kNamedOfKind) continue;
    const std::size_t more = count - kNamedOfKind;
    say(kind == GapKind::lost  ? count_of(more, "more device") + " lost readings."
        : kind == GapKind::cut ? "It has also cut those of " + count_of(more, "more device") + "."
        : kind == GapKind::scheduled
            ? count_of(more, "more device has", "more devices have") + " a schedule."
            : count_of(more, "more device is", "more devices are") + " " +
                  kGapKinds[static_cast<std::size_t>(kind)] + ".");
  }
  say(doubt_);
  if (const std::optional<UtcMicros> from = may_change_from())
    say(*from == kEver ? "Readings of any time may still arrive."
                       : "Readings after " + utc_second_text(*from) + " may still arrive.");
  return text;
}

std::vector<series::ReadSet::Note> Completeness::notes() const {
  std::vector<series::ReadSet::Note> all = read_set_.notes();
  if (std::string late = lateness(); !late.empty())
    all.insert(all.begin(), {Warning::Code::incomplete, std::move(late)});
  return all;
}

Warnings Completeness::warnings() const {
  Warnings all;
  for (const series::ReadSet::Note& each : notes()) all.push_back({each.code, each.text()});
  return all;
}

std::string Completeness::note() const {
  std::string text;
  for (const Warning& warning : warnings()) text += (text.empty() ? "" : " ") + warning.text;
  return text;
}

std::size_t Completeness::findings() const {
  return gaps_.size() + read_set_.warnings().size() + (doubt_.empty() ? 0U : 1U);
}

std::string Completeness::to_json() const {
  using nlohmann::json;
  std::size_t counts[std::size(kGapKinds)] = {};
  std::uint64_t lost = 0;
  json listed = json::array();
  for (const Gap& gap : gaps_) {
    const auto kind = static_cast<std::size_t>(gap.kind);
    lost += gap.readings;
    if (++counts[kind] > kListedOfKind) continue;
    listed.push_back({{"node", gap.node},
                      {"name", gap.name},
                      {"kind", kGapKinds[kind]},
                      {"after_us", time_or_null(gap.after)},
                      {"before_us", time_or_null(gap.before)}});
    if (gap.readings > 0) listed.back()["readings"] = gap.readings;
  }
  const std::optional<UtcMicros> from = may_change_from();
  json question;
  if (!read_set_.empty())
    question = {{"stream", read_set_.streams.listed()},
                {"device", read_set_.devices.listed()},
                {"from", read_set_.time_min},
                {"to", read_set_.time_max}};
  return json{{"complete", complete()},
              {"devices", devices_},
              {"covered", devices_ - affected_},
              {"behind", counts[0]},
              {"silent", counts[1]},
              {"lost_readings", lost},
              {"may_change_from_us", from ? json(std::max<UtcMicros>(*from, 0)) : json()},
              {"gaps", std::move(listed)},
              {"withheld", withheld_json(read_set_.withheld)},
              {"expired", read_set_.expired},
              {"hourly_warning", read_set_.hourly_warning()},
              {"coded_warnings", query::coded_warnings_json(notes())},
              {"warnings", query::warning_texts_json(read_set_.warnings())},
              {"note", note()},
              {"question", std::move(question)}}
      .dump(-1, ' ', false, json::error_handler_t::replace);
}

AssessAnswer begin_assessment(std::shared_ptr<const MissingReadings> missing, query::Reader& reader,
                              bool always) {
  reader.read_set() = {};
  return [&reader, always, state = std::move(missing)] {
    std::optional<Completeness> assessed;
    if (always || Completeness::is_in_doubt(*state, reader.read_set()))
      assessed.emplace(*state, reader.catalog(), reader.read_set());
    if (!always && assessed && !assessed->is_notable()) assessed.reset();
    return assessed;
  };
}

Result<Completeness> assess_question(const MissingReadings& missing, query::Reader& reader,
                                     const series::ReadSet& question) {
  // An empty scan brings the catalog up to date.
  DUNLIN_TRY(reader.scan(query::QueryLimits().time_max, [&](series::Snapshot& context) {
    context.read_set = question;
    return Result<void>();
  }));
  return Completeness(missing, reader.catalog(), reader.read_set());
}

}  // namespace dunlin::node
