#include "gateway/sinks/correcting.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/telemetry/log.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/codec/log_state_codec.h"
#include "common/core/log/summary_stream.h"
#include "common/query/output/format_table.h"
#include "common/series/rollups/summary_head.h"
#include "common/storage/row_values.h"

namespace dunlin::gateway {

namespace {

std::string intervals_text(const IntervalSet& entries) {
  Bytes bytes;
  CborWriter writer(bytes);
  encode_intervals(writer, entries);
  return to_hex(bytes);
}

Result<IntervalSet> intervals_from(std::string_view text) {
  const Result<Bytes> bytes = from_hex(text);
  if (!bytes.ok()) return storage::as_corrupt(bytes.error());
  CborReader reader(*bytes);
  const Result<IntervalSet> entries = decode_intervals(reader);
  return entries.ok() ? entries : storage::as_corrupt(entries.error());
}

using series::Correction;
using series::Corrections;
using Action = Correction::Action;

constexpr UtcMicros kFailureShownFor = 7 * kUtcDay;
// How long a pass waits for entries that another gateway has delivered to reach this one, too.
constexpr Duration kAbsentAwaitedFor = std::chrono::seconds(30);
constexpr std::size_t kChangedLogsMax = 32;

constexpr char kCannotChange[] = "its output cannot change the readings that it has";
constexpr char kOnlyInOutput[] = "the gateway no longer has some readings to send them again";
constexpr char kNameNotTaken[] = "its key `streams` does not take the new name";

nlohmann::json entries_json(const Entries& entries) {
  nlohmann::json all = nlohmann::json::object();
  for (const auto& [log, set] : entries) all[log.to_string()] = intervals_text(set);
  return all;
}

Result<void> read_entries_json(const nlohmann::json& all, Entries& entries) {
  for (const auto& [name, text] : all.items()) {
    DUNLIN_ASSIGN(const LogId log, LogId::from_string(name));
    DUNLIN_ASSIGN(entries[log], intervals_from(text.get<std::string>()));
  }
  return {};
}

std::string outcomes_text(const Correcting::Outcomes& outcomes) {
  nlohmann::json all = nlohmann::json::object();
  for (const auto& [id, each] : outcomes) {
    all[id] = {{"undone", each.undone}, {"at", each.at}, {"changed", entries_json(each.changed)}};
    if (each.earlier) all[id]["earlier"] = entries_json(*each.earlier);
    if (each.again) all[id]["again"] = true;
    if (each.everywhere) all[id]["everywhere"] = true;
    if (!each.failure.empty())
      all[id].update(
          {{"failure", each.failure}, {"from", each.times.first}, {"to", each.times.last}});
  }
  return all.dump(-1, ' ', true, nlohmann::json::error_handler_t::replace);
}

// A damaged text gives no outcomes, so all corrections are due.
Correcting::Outcomes outcomes_in(const std::string& text) {
  Correcting::Outcomes outcomes;
  try {
    const nlohmann::json all = parse_json(text);
    for (const auto& [id, each] : all.items()) {
      Correcting::Outcome& outcome = outcomes[id];
      outcome = {.undone = each.at("undone"),
                 .again = each.value("again", false),
                 .failure = each.value("failure", ""),
                 .times = {each.value("from", TimeSpan().first), each.value("to", TimeSpan().last)},
                 .at = each.at("at"),
                 .everywhere = each.value("everywhere", false)};
      if (!read_entries_json(each.at("changed"), outcome.changed).ok()) return {};
      if (each.contains("earlier") &&
          !read_entries_json(each.at("earlier"), outcome.earlier.emplace()).ok())
        return {};
    }
  } catch (const nlohmann::json::exception&) {
    return {};
  }
  return outcomes;
}

bool is_due_after(const Correcting::Outcomes& outcomes, const Correction& correction) {
  const auto found = outcomes.find(correction.id);
  return found == outcomes.end() || found->second.again ||
         found->second.undone != correction.undone;
}

// Returns the names with all others that renames connect them to, also the undone ones.
std::set<std::string> related_names(const Corrections& all, const std::vector<std::string>& names) {
  std::set<std::string> related(names.begin(), names.end());
  const auto is_related = [&related](const std::string& name) { return related.contains(name); };
  for (std::size_t before = 0; std::exchange(before, related.size()) != related.size();) {
    for (const Correction& each : all) {
      if (each.action != Action::rename_stream ||
          (!is_related(each.new_name) && std::ranges::none_of(each.streams, is_related)))
        continue;
      related.insert(each.streams.begin(), each.streams.end());
      related.insert(each.new_name);
    }
  }
  return related;
}

// Adds the streams with the summaries of these streams, if any of them has summaries.
std::set<std::string> with_summaries(std::set<std::string> names, const series::Catalog& catalog) {
  std::set<std::string> summaries;
  for (const std::string& name : names) summaries.insert(summary_stream_of(name));
  const auto exists = [&](const std::string& name) { return catalog.streams().contains(name); };
  if (std::ranges::any_of(summaries, exists)) names.merge(summaries);
  return names;
}

std::string present_name(const Corrections& all, std::string name) {
  if (name.starts_with(kSummaryPrefix))
    return summary_stream_of(present_name(all, std::string(summarised_stream(name))));
  for (const Correction& each : all) {
    if (each.action == Action::rename_stream && !each.undone &&
        std::ranges::count(each.streams, name) > 0)
      name = each.new_name;
  }
  return name;
}

// Returns whether a correction concerns all readings of its streams, whatever it selects.
bool takes_whole_streams(const Correction& correction) {
  return correction.action == Action::rename_stream || correction.action == Action::rename_field ||
         correction.action == Action::unknown;
}

// Returns whether a correction deletes readings or fields without a condition.
bool deletes_periods(const Correction& correction) {
  const auto clears = [](const auto& each) { return lower(each.value) == "null"; };
  return !correction.is_standing() && correction.condition.empty() && !correction.sets_tags() &&
         std::ranges::all_of(correction.set, clears);
}

TimeSpan times_of(const Correction& correction) {
  return {correction.time_min, correction.time_max};
}

// Returns whether a log defines one of the streams, or with `points`, one with points.
bool defines(const series::Catalog::Log& log, const std::set<std::string>& streams, bool points) {
  return std::ranges::any_of(*log.definitions, [&](const auto& each) {
    return streams.contains(each.second->stream->name) && (!points || each.second->has_points());
  });
}

// A purge may have taken the definitions of its streams before the output has followed it.
bool concerns_log(const Correction& correction, const series::Catalog::Log& log,
                  const std::set<std::string>& streams) {
  return defines(log, streams, false) || (correction.purged && log.purged && !streams.empty());
}

bool has_points(const series::Catalog& catalog, const std::set<std::string>& streams) {
  return std::ranges::any_of(catalog.logs(),
                             [&](const auto& log) { return defines(log, streams, true); });
}

// Returns the tags and fields that a correction changes, and with `reads`, those that it reads.
std::set<std::string> names_in(const Correction& correction, bool reads) {
  std::set<std::string> names{correction.old_name, correction.new_name};
  for (const auto& [name, value] : correction.set) names.insert(correction.column(name)->declared);
  if (reads) {
    for (const Correction::Column& column : correction.columns) names.insert(column.declared);
    for (const series::TagCondition& tag : correction.tags) names.insert(tag.key);
  }
  names.erase("");
  return names;
}

IntervalSet entries_of(const Entries& entries, const LogId& log) {
  const auto found = entries.find(log);
  return found == entries.end() ? IntervalSet() : found->second;
}

void add_entries(Entries& entries, const LogId& log, const IntervalSet& more) {
  if (!more.empty()) entries[log].insert(more);
}

void remove_from(Entries& entries, const Entries& gone) {
  for (const auto& [log, set] : gone) {
    const auto found = entries.find(log);
    if (found == entries.end()) continue;
    found->second.erase(set);
    if (found->second.empty()) entries.erase(found);
  }
}

// Fills a batch with some of the `wanted` entries. Returns those that cannot be read, or that may
// lack readings of `streams`.
Result<Entries> collect_some(StoredLogs& from, const std::map<LogId, StoredLog>& logs,
                             const Entries& wanted, const std::set<std::string>& streams,
                             std::size_t weight_max, Batch& batch) {
  Entries unreadable;
  std::size_t weight = 0;
  for (auto next = wanted.begin(); next != wanted.end() && weight < weight_max; ++next) {
    const auto& [log, entries] = *next;
    DUNLIN_ASSIGN(
        const StoredLogs::Collected found,
        from.collect({logs.at(log), entries, entries, weight_max - weight, true, true, &streams},
                     batch));
    weight += found.weight;
    add_entries(unreadable, log,
                found.more ? found.unready : without(entries, entries_of(batch.entries, log)));
  }
  return unreadable;
}

// Returns the entries of which no clock tells whether they were written before a correction. The
// clock of a log never goes back, so all earlier entries were, and no later one.
Result<Interval> undecided_entries(StoredLogs& logs, const StoredLog& log,
                                   const Correction& correction) {
  const IntervalSet unknown = log.held.complement({1, kSeqMax});
  Interval open{1, kSeqMax}, search{1, log.held.last().value_or(0)};
  for (Seq middle = search.last; search.first <= search.last;
       middle = search.first + (search.last - search.first) / 2) {
    const Seq seq = unknown.first_absent(middle);
    DUNLIN_ASSIGN(const std::optional<bool> before, logs.is_before(log, seq, correction));
    if (before.value_or(false)) {
      open.first = search.first = seq + 1;
    } else {
      if (before.has_value()) open.last = seq - 1;
      search.last = middle - 1;
    }
  }
  return open;
}

}  // namespace

void Correcting::restore(const std::string& saved) {
  const std::lock_guard lock(mutex_);
  outcomes_ = outcomes_in(saved);
}

bool Correcting::is_due(const Correction& correction) const {
  return is_due_after(outcomes_, correction);
}

// A gateway that was restored from a backup may have forgotten corrections for a while.
void Correcting::review() {
  std::map<std::string_view, bool> undone;
  for (const Correction& each : *corrections_) undone[each.id] = each.undone;
  const std::lock_guard lock(mutex_);
  for (auto& [id, outcome] : outcomes_) {
    if (!undone.contains(id) && !std::exchange(outcome.again, true)) unsaved_ = true;
  }
  const bool due = std::ranges::any_of(*corrections_, std::bind_front(&Correcting::is_due, this));
  due_since_ = due ? std::optional(due_since_.value_or(steady_now())) : std::nullopt;
}

void Correcting::learn(std::shared_ptr<const Corrections> corrections) {
  pass_.reset();
  std::unique_lock lock(mutex_);
  corrections_ = std::move(corrections);
  lock.unlock();
  review();
}

Result<void> Correcting::read(Output& output, const std::string& writer) {
  unread_ = corrections_->empty();
  if (unread_) return {};
  DUNLIN_ASSIGN(std::optional<Output::Notes> notes, output.followed());
  if (!notes) return {};
  Outcomes own = outcomes_in((*notes)[writer]);
  notes->erase(writer);
  by_others_.clear();
  for (const auto& [other, text] : *notes) {
    for (const auto& [id, outcome] : outcomes_in(text)) {
      if (outcome.failure.empty() && config_.output.replaces)
        by_others_.emplace(id, outcome.undone);
    }
  }
  for (auto& [id, outcome] : own) {
    if (unsaved_ && outcomes_.contains(id) && outcomes_.at(id).again) outcome.again = true;
    // Another gateway may have had the readings that this one lacks.
    if (by_others_.contains({id, outcome.undone}) && outcome.failure == kOnlyInOutput)
      outcome.failure.clear();
  }
  const auto state_of = [](const auto& each) {
    return std::tuple(each.first, each.second.undone, each.second.again);
  };
  if (!std::ranges::equal(own, outcomes_, {}, state_of, state_of)) pass_.reset();
  std::unique_lock lock(mutex_);
  outcomes_ = std::move(own);
  lock.unlock();
  review();
  return {};
}

Result<void> Correcting::resend(const Entries& entries, Output& output, const std::string& writer) {
  if (config_.output.replaces || corrections_->empty()) return {};
  if (unread_) DUNLIN_TRY(read(output, writer));
  std::unique_lock lock(mutex_);
  for (const Correction& each : *corrections_) {
    if (each.undone) continue;
    if (const auto due = delivered_before_.find(each.id); due != delivered_before_.end()) {
      Entries rest = *due->second;
      remove_from(rest, entries);
      due->second = std::make_shared<const Entries>(std::move(rest));
    }
    const auto found = outcomes_.find(each.id);
    if (found == outcomes_.end()) continue;
    remove_from(found->second.changed, entries);
    if (found->second.earlier) remove_from(*found->second.earlier, entries);
  }
  lock.unlock();
  unsaved_ = true;
  DUNLIN_TRY(output.set_followed(outcomes_text(outcomes_)));
  return {};
}

Result<bool> Correcting::step(const Means& means) {
  if (unread_) DUNLIN_TRY(read(means.output, means.writer));
  if (unsaved_) {
    DUNLIN_ASSIGN(const bool saved, means.output.set_followed(outcomes_text(outcomes_)));
    DUNLIN_TRY(means.save(outcomes_text(outcomes_)));
    unsaved_ = !saved;
  }
  if (!due_since_) return false;
  if (!pass_) {
    const Result<void> begun = begin(means);
    if (!begun.ok()) pass_.reset();
    DUNLIN_TRY(begun);
  }
  if (!pass_->to_probe.empty()) {
    DUNLIN_TRY(probe(means));
  } else if (!pass_->to_replace.empty()) {
    DUNLIN_TRY(replace(means));
  } else {
    return finish(means);
  }
  return true;
}

// The probe finds the entries to replace. It turns each correction that may have changed rows of
// the output into a deletion. The first of them that acts on a reading sees it as it was written,
// so the probe deletes every reading that any mixture of these corrections would change.
Result<void> Correcting::begin(const Means& means) {
  Pass& pass = pass_.emplace(Pass());
  pass.began = steady_now();
  Corrections deletions;
  TimeSpan times{TimeSpan().last, TimeSpan().first};
  const ProgressByLog progress = means.progress();
  const auto delivered = std::make_shared<Entries>();
  for (const auto& [id, each] : progress)
    add_entries(*delivered, id, without(each.taken, each.to_erase));
  for (const Correction& each : *corrections_) {
    if (!each.undone && is_due(each)) delivered_before_.try_emplace(each.id, delivered);
  }
  // An output that cannot follow gets a pass for each correction, so that a notice names the right
  // one.
  const auto has_some = [](const auto& each) { return !each.second.taken.empty(); };
  const bool singly = !config_.output.replaces && std::ranges::any_of(progress, has_some);
  for (const Correction& each : *corrections_) {
    if (singly && !pass.due.empty()) break;
    const bool due = is_due(each);
    if (due) {
      pass.due.push_back({&each, with_summaries(related_names(*corrections_, each.streams),
                                                means.logs.catalog())});
      times = {std::min(times.first, each.time_min), std::max(times.last, each.time_max)};
    }
    if (takes_whole_streams(each)) {
      if (!each.undone) deletions.push_back(each);
      continue;
    }
    if (!due && (each.undone || each.action == Action::remove)) continue;
    Correction& deletion = deletions.emplace_back(each);
    if (singly && !due) continue;
    // The points of an import may have replaced earlier ones, which the output needs again.
    if (!each.entries.empty() && due && has_points(means.logs.catalog(), pass.due.back().streams))
      deletion.entries.clear();
    if (each.is_standing() || !each.entries.empty()) deletion.written_before = kLatestUtc;
    deletion.action = Action::remove;
    deletion.set.clear();
    deletion.undone = false;
  }
  DUNLIN_ASSIGN(pass.probe, StoredLogs::open(log_path_, config_.filter));
  pass.probe->follow(std::make_shared<const Corrections>(std::move(deletions)));
  DUNLIN_ASSIGN(std::vector<StoredLog> logs, pass.probe->changed(true));
  for (StoredLog& log : logs) pass.logs[log.log] = std::move(log);
  DUNLIN_ASSIGN(const Entries in_time, pass.probe->entries_since(times.first, times.last));
  for (const auto& [id, each] : progress) {
    const auto stored = pass.logs.find(id);
    IntervalSet absent = without(each.taken, each.to_erase);
    if (stored != pass.logs.end()) absent.erase(stored->second.held);
    if (stored == pass.logs.end() || !stored->second.excluded) add_entries(pass.absent, id, absent);
  }
  for (Due& due : pass.due) {
    DUNLIN_TRY(plan(due, in_time, progress));
    if (config_.output.replaces) DUNLIN_TRY(means.output.end_series(*due.correction));
  }
  return {};
}

Result<void> Correcting::plan(Due& due, const Entries& in_time, const ProgressByLog& progress) {
  Pass& pass = *pass_;
  const Correction& correction = *due.correction;
  // Rows under a name whose readings the filter no longer takes could not be sent again.
  std::set<std::string> taken;
  for (const std::string& name : due.streams) {
    if (config_.filter.takes_stream(present_name(*corrections_, name))) taken.insert(name);
  }
  pass.streams.insert(taken.begin(), taken.end());
  for (const auto& [id, stored] : pass.logs) {
    const series::Catalog::Log* const log = pass.probe->catalog().find(id);
    const auto sent = progress.find(id);
    if (log == nullptr || stored.excluded || sent == progress.end() ||
        !concerns_log(correction, *log, taken))
      continue;
    const bool widened = !correction.entries.empty() && defines(*log, taken, true);
    if (!widened && !pass.probe->selects(correction, id)) continue;
    const IntervalSet delivered = without(sent->second.taken, sent->second.to_erase);
    IntervalSet held = both(delivered, stored.held);
    // The period of a summary may begin before the correction's range.
    if (!takes_whole_streams(correction) && id.track != kSummariesTrack)
      held = both(held, entries_of(in_time, id));
    DUNLIN_ASSIGN(const IntervalSet incomplete, pass.probe->incomplete(stored, held, &taken));
    add_entries(pass.unreadable, id, incomplete);
    held.erase(incomplete);
    // The probe cannot find readings that a purge has taken out of history.
    if (!takes_whole_streams(correction) && !correction.purged) {
      add_entries(pass.to_probe, id, held);
      continue;
    }
    add_entries(due.changed, id, held);
    if (config_.output.replaces) add_entries(pass.to_replace, id, held);
  }
  return {};
}

Result<void> Correcting::probe(const Means& means) {
  Pass& pass = *pass_;
  Batch batch;
  DUNLIN_ASSIGN(const Entries unreadable, collect_some(*pass.probe, pass.logs, pass.to_probe,
                                                       pass.streams, means.weight_max, batch));
  std::map<const series::SegmentRows::Columns*, std::vector<bool>> kept;
  for (const auto& segment : batch.segments) {
    for (const series::SegmentRows::Part& part : segment->parts()) {
      kept[part.columns].resize(part.columns->rows);
      for (std::size_t at = part.begin; at < part.end; ++at) kept[part.columns][at] = true;
    }
  }
  const auto note = [&](Due& due, const LogId& log, const IntervalSet& entries) {
    add_entries(due.changed, log, entries);
    if (config_.output.replaces) add_entries(pass.to_replace, log, entries);
  };
  for (const Block& block : batch.with_deleted) {
    const std::vector<bool>& stays = kept[block.part.columns];
    const std::string& stream = block.part.columns->shape->stream->name;
    for (Due& due : pass.due) {
      const Correction& correction = *due.correction;
      if (!due.streams.contains(stream) || !pass.streams.contains(stream)) continue;
      if (correction.entries.empty() && !pass.probe->selects(correction, block.log->log)) continue;
      bool changes = false;
      for (std::size_t at = block.part.begin; at < block.part.end && !changes; ++at) {
        const UtcMicros time = block.part.time(at).value_or(correction.time_min);
        const auto head = block.part.columns->shape->summary ? series::summary_head(block.part, at)
                                                             : std::nullopt;
        changes = (stays.empty() || !stays[at] || (head && head->corrected)) &&
                  (head ? head->last : time) >= correction.time_min && time <= correction.time_max;
      }
      IntervalSet entry;
      entry.insert(Interval{block.part.seq, block.part.seq});
      if (changes) note(due, block.log->log, entry);
    }
  }
  // The probe may have failed on a correction that is undone by now, so try to send these entries.
  for (const auto& [log, entries] : unreadable) {
    for (Due& due : pass.due) note(due, log, entries);
  }
  remove_from(pass.to_probe, batch.entries);
  remove_from(pass.to_probe, unreadable);
  return {};
}

Result<void> Correcting::replace(const Means& means) {
  Pass& pass = *pass_;
  ProgressByLog progress = means.progress();
  Entries lacking;
  for (const auto& [log, entries] : pass.to_replace) {
    // The sink sends what the output has lost meanwhile like any other backlog.
    add_entries(lacking, log, without(entries, progress[log].taken));
  }
  remove_from(pass.to_replace, lacking);
  remove_from(pass.to_replace, pass.unreadable);
  Batch batch;
  DUNLIN_ASSIGN(const Entries unreadable, collect_some(means.logs, pass.logs, pass.to_replace,
                                                       pass.streams, means.weight_max, batch));
  for (const auto& [log, entries] : unreadable) add_entries(pass.unreadable, log, entries);
  if (batch.entries.empty()) return {};
  DUNLIN_TRY(means.admit(batch));
  // The output has more of these streams than the batch, if its cursors vouch for the entries.
  for (const std::string& stream : batch.lacking) {
    if (!config_.output.keeps_unconfirmed) batch.streams.erase(stream);
  }
  DUNLIN_TRY(means.output.replace(batch, pass.streams));
  remove_from(pass.to_replace, batch.entries);
  return {};
}

Result<bool> Correcting::finish(const Means& means) {
  if (!pass_->outcomes) {
    DUNLIN_TRY(read(means.output, means.writer));
    if (!pass_) return true;
    Pass& pass = *pass_;
    DUNLIN_ASSIGN(const std::vector<StoredLog> logs, pass.probe->changed(true));
    Entries arrived, awaited = pass.absent, released;
    for (const StoredLog& log : logs) {
      pass.logs[log.log] = log;
      add_entries(arrived, log.log, log.held);
      add_entries(released, log.log, log.released);
    }
    // The gateway that has delivered these entries corrects them, too.
    remove_from(pass.absent, arrived);
    remove_from(awaited, arrived);
    remove_from(awaited, released);
    const auto is_done = [this](const Due& due) {
      return by_others_.contains({due.correction->id, due.correction->undone});
    };
    if (means.shared && !awaited.empty() && !std::ranges::all_of(pass.due, is_done) &&
        steady_now() - pass.began < kAbsentAwaitedFor)
      return false;
    pass.outcomes = outcomes_;
  }
  for (Pass& pass = *pass_; pass.concluded < pass.due.size(); ++pass.concluded) {
    // A correction must see the rows that the output makes of the previous one.
    if (pass.output_changes) {
      DUNLIN_ASSIGN(const bool done, means.output.set_followed(outcomes_text(*pass.outcomes)));
      if (!done) return false;
      pass.output_changes = false;
    }
    const Due& due = pass.due[pass.concluded];
    DUNLIN_ASSIGN(Outcome outcome, outcome_of(due, means.output, *pass.outcomes));
    (*pass.outcomes)[due.correction->id] = std::move(outcome);
  }
  const std::string text = outcomes_text(*pass_->outcomes);
  DUNLIN_ASSIGN(const bool saved, means.output.set_followed(text));
  if (!saved) return false;
  for (const Due& due : pass_->due) {
    const std::string& id = due.correction->id;
    const std::string& failure = pass_->outcomes->at(id).failure;
    delivered_before_.erase(id);
    if (failure.empty()) continue;
    telemetry::warn("sink_not_corrected",
                    {{"sink", config_.name}, {"correction", id}, {"error", failure}});
  }
  telemetry::info("sink_corrected", {{"sink", config_.name}, {"corrections", pass_->due.size()}});
  std::unique_lock lock(mutex_);
  outcomes_ = *std::move(pass_->outcomes);
  lock.unlock();
  pass_.reset();
  review();
  DUNLIN_TRY(means.save(text));
  return due_since_.has_value();
}

Result<Correcting::Unsent> Correcting::unsent_of(const Due& due) {
  Pass& pass = *pass_;
  const Correction& correction = *due.correction;
  Entries all = pass.absent;
  for (const auto& [log, entries] : pass.unreadable) add_entries(all, log, entries);
  Unsent unsent;
  for (auto& [id, entries] : all) {
    const series::Catalog::Log* const log = pass.probe->catalog().find(id);
    if (!pass.probe->selects(correction, id) ||
        (log != nullptr && !concerns_log(correction, *log, due.streams)))
      continue;
    const auto head = correction.heads.find(id);
    if (!correction.entries.empty()) entries = both(entries, correction.entries.at(id));
    const bool by_clock = !correction.is_standing() && correction.entries.empty();
    if (by_clock && head != correction.heads.end() && head->second < kSeqMax)
      entries.erase({head->second + 1, kSeqMax});
    if (!by_clock || head != correction.heads.end()) {
      add_entries(unsent.covered, id, entries);
      continue;
    }
    const auto stored = pass.logs.find(id);
    if (stored != pass.logs.end()) {
      DUNLIN_ASSIGN(const Interval open,
                    undecided_entries(*pass.probe, stored->second, correction));
      if (open.last < kSeqMax) entries.erase({open.last + 1, kSeqMax});
      IntervalSet before = entries;
      if (open.first <= open.last) before.erase(open);
      add_entries(unsent.covered, id, before);
      entries.erase(before);
    }
    add_entries(unsent.doubtful, id, entries);
  }
  return unsent;
}

Result<Correcting::Outcome> Correcting::outcome_of(const Due& due, Output& output,
                                                   const Outcomes& so_far) {
  const Correction& correction = *due.correction;
  const auto found = outcomes_.find(correction.id);
  const Outcome* const before = found == outcomes_.end() ? nullptr : &found->second;
  if (before != nullptr && before->undone == correction.undone) {
    Outcome same = *before;
    same.again = false;
    return same;
  }
  Outcome outcome{.undone = correction.undone, .times = times_of(correction), .at = utc_now()};
  const auto takes = [this](const std::string& name) { return config_.filter.takes_stream(name); };
  if (std::ranges::none_of(due.streams, takes)) return outcome;
  DUNLIN_ASSIGN(const Unsent unsent, unsent_of(due));
  const bool by_others = by_others_.contains({correction.id, correction.undone});
  if (correction.undone) {
    if (by_others || (before == nullptr && !delivered_before_.contains(correction.id)))
      return outcome;
    if (keeps_corrected(due, unsent,
                        before != nullptr ? *before : Outcome{.earlier = earlier_entries(due)}))
      outcome.failure = config_.output.replaces ? kOnlyInOutput : kCannotChange;
    outcome.times.last = std::min(outcome.times.last, utc_now());
    return outcome;
  }
  const Entries earlier = earlier_entries(due);
  if (earlier.size() <= kChangedLogsMax) outcome.earlier = earlier;
  outcome.everywhere = due.changed.size() > kChangedLogsMax;
  for (const auto& [log, entries] : due.changed) {
    if (outcome.everywhere) break;
    IntervalSet span;
    span.insert(Interval{*entries.first(), correction.is_standing() ? kSeqMax : *entries.last()});
    add_entries(outcome.changed, log,
                config_.output.replaces ? span : both(span, entries_of(earlier, log)));
  }
  if (correction.action == Action::rename_stream &&
      !takes(present_name(*corrections_, correction.new_name))) {
    if (std::ranges::any_of(correction.streams, takes)) outcome.failure = kNameNotTaken;
  } else if (!config_.output.replaces && !due.changed.empty()) {
    outcome.failure = kCannotChange;
  } else if (!by_others) {
    DUNLIN_TRY(correct_in_output(due, unsent, output, so_far, outcome));
  }
  return outcome;
}

Entries Correcting::earlier_entries(const Due& due) const {
  Entries earlier;
  for (const auto& [id, entries] : *delivered_before_.at(due.correction->id)) {
    const series::Catalog::Log* const log = pass_->probe->catalog().find(id);
    if (due.changed.contains(id) ||
        (pass_->probe->selects(*due.correction, id) &&
         (log == nullptr || concerns_log(*due.correction, *log, due.streams))))
      earlier[id] = entries;
  }
  return earlier;
}

// Returns whether an undone correction may still show in the output. The sink has applied it in its
// pass, and to all entries that it has sent since.
bool Correcting::keeps_corrected(const Due& due, const Unsent& unsent,
                                 const Outcome& before) const {
  if (!config_.output.replaces) {
    Entries later = due.changed;
    remove_from(later, before.earlier.value_or(before.changed));
    if (!later.empty()) return true;
  } else if (!config_.output.deletes) {
    return false;  // the output has only the newest readings
  }
  for (const Entries* const entries : {&unsent.covered, &unsent.doubtful}) {
    for (const auto& [log, set] : *entries) {
      if (before.earlier && !without(set, entries_of(*before.earlier, log)).empty()) return true;
      if (config_.output.replaces
              ? before.everywhere || !both(set, entries_of(before.changed, log)).empty()
              : !before.earlier)
        return true;
    }
  }
  return false;
}

// Returns whether the rows that only the output has may differ from the readings that the
// correction sees, in a name that it uses.
bool Correcting::depends_on_others(const Due& due, const Outcomes& so_far) const {
  const std::set<std::string> used = names_in(*due.correction, true);
  const auto is_used = [&used](const std::string& name) { return used.contains(name); };
  const auto is_ours = [&due](const std::string& name) { return due.streams.contains(name); };
  return std::ranges::any_of(*corrections_, [&](const Correction& other) {
    const auto outcome = so_far.find(other.id);
    if (&other == due.correction || outcome == so_far.end() ||
        std::ranges::none_of(other.streams, is_ours))
      return false;
    const bool failed = !outcome->second.failure.empty();
    const bool differs = &other < due.correction ? failed : failed || !outcome->second.undone;
    return differs && (other.action == Action::rename_stream || other.action == Action::unknown ||
                       std::ranges::any_of(names_in(other, false), is_used));
  });
}

Result<void> Correcting::correct_in_output(const Due& due, const Unsent& unsent, Output& output,
                                           const Outcomes& so_far, Outcome& outcome) {
  const Correction& correction = *due.correction;
  const bool depends = depends_on_others(due, so_far);
  const bool simple = config_.output.replaces && !depends && deletes_periods(correction);
  std::optional<TimeSpan> left;
  for (const std::string& stream : due.streams) {
    if (!depends && std::ranges::count(correction.streams, summarised_stream(stream)) == 0)
      continue;
    // An output cannot correct summaries by itself, so those that only it has get a notice.
    const bool of_summaries = stream.starts_with(kSummaryPrefix);
    for (const Entries* const entries : {&unsent.covered, &unsent.doubtful}) {
      if (entries->empty()) continue;
      Selection selection{stream, *entries, times_of(correction)};
      if (of_summaries && !series::is_open_end(selection.times.first))
        selection.times.first -= series::kSummaryMicrosMax;
      if (!depends) selection.tags = correction.tags;
      DUNLIN_ASSIGN(const std::optional<TimeSpan> span, output.find(selection));
      if (!span) continue;
      if (simple && !of_summaries && entries == &unsent.covered) {
        DUNLIN_ASSIGN(const bool changed, output.remove(selection, names_in(correction, false)));
        outcome.everywhere = outcome.everywhere || changed;
        pass_->output_changes = true;
        if (changed) continue;
      }
      left = {std::min(span->first, left.value_or(*span).first),
              std::max(span->last, left.value_or(*span).last)};
    }
  }
  if (!left) return {};
  outcome.failure = config_.output.replaces ? kOnlyInOutput : kCannotChange;
  outcome.times = *left;
  return {};
}

std::optional<Instant> Correcting::due_since() const {
  const std::lock_guard lock(mutex_);
  return due_since_;
}

std::vector<std::string> Correcting::failures() const {
  constexpr std::size_t kShownMax = 3, kDescriptionBytesMax = 200;
  const std::lock_guard lock(mutex_);
  std::vector<std::string> texts;
  for (auto each = corrections_->rbegin(); each != corrections_->rend(); ++each) {
    if (is_due(*each)) continue;
    const Outcome& outcome = outcomes_.at(each->id);
    if (outcome.failure.empty() || utc_now() - outcome.at > kFailureShownFor) continue;
    if (texts.size() == kShownMax) {
      texts.back() += "; the gateway's log names earlier corrections";
      break;
    }
    texts.push_back(query::printable(std::string("cannot follow ") +
                                     (each->undone ? "the undoing of " : "") + "the correction (" +
                                     each->describe().substr(0, kDescriptionBytesMax) +
                                     "), because " + outcome.failure));
  }
  return texts;
}

bool Correcting::has_followed(const Corrections& corrections) const {
  const std::lock_guard lock(mutex_);
  return std::ranges::none_of(corrections, std::bind_front(&Correcting::is_due, this));
}

Correcting::Outcomes Correcting::outcomes() const {
  const std::lock_guard lock(mutex_);
  return outcomes_;
}

std::string Correcting::screen(const Outcomes& outcomes, const Corrections& corrections,
                               const series::Replacements& replaced,
                               const series::Archive::Question& question,
                               std::vector<Output::Line>& lines) {
  const std::set<std::string> streams = related_names(corrections, {question.stream});
  const auto is_asked = [&streams](const std::string& name) { return streams.contains(name); };
  std::string reason;
  for (const Correction& each : corrections) {
    const bool due = is_due_after(outcomes, each);
    if (std::ranges::none_of(each.streams, is_asked) ||
        (!due && outcomes.at(each.id).failure.empty()))
      continue;
    const TimeSpan times = due ? times_of(each) : outcomes.at(each.id).times;
    if (times.last < question.time_min || times.first > question.time_max) continue;
    reason = query::printable((due ? "has not yet followed" : "cannot follow") +
                              (" the correction of " + utc_second_text(each.time)));
    // An output that only lacks readings has no wrong ones.
    if (each.undone && each.action == Action::remove) continue;
    const std::set<std::string> fields = names_in(each, false);
    const bool sets_fields = each.action == Action::update && !each.sets_tags();
    std::erase_if(lines, [&](const Output::Line& line) {
      return line.time <= times.last && line.time + question.bucket > times.first &&
             (!sets_fields || fields.contains(line.field)) &&
             (each.nodes.empty() || std::ranges::count(each.nodes, line.node) > 0 ||
              std::ranges::count(each.nodes, replaced.present(line.node)) > 0);
    });
  }
  return reason;
}

}  // namespace dunlin::gateway
