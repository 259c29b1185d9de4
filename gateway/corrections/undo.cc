#include "gateway/corrections/undo.h"

#include <algorithm>
#include <map>
#include <set>
#include <vector>

#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"
#include "common/series/corrections/corrector.h"
#include "gateway/corrections/rollup_chunks.h"

namespace dunlin::corrections {

namespace {

bool share_any(const std::vector<std::string>& a, const std::vector<std::string>& b) {
  return std::ranges::find_first_of(a, b) != a.end();
}

// Returns whether `later` may do something else without the `columns` that `earlier` changes.
bool selects_by(const Correction& later, const Correction& earlier,
                const std::set<std::string>& columns) {
  const bool renamed = earlier.action == Correction::Action::rename_field;
  const auto reads = [&](const Correction::Column& column) {
    return columns.contains(column.declared) && (renamed || !later.condition.empty());
  };
  const auto tests = [&](const TagCondition& tag) {
    if (!columns.contains(tag.key)) return false;
    // A test for other values than the old and the new one is safe.
    const auto old = std::ranges::find(earlier.tags, tag.key, &TagCondition::key);
    const auto is_new = [&tag](const auto& each) { return share_any(tag.values, {each.value}); };
    return renamed || old == earlier.tags.end() || share_any(old->values, tag.values) ||
           std::ranges::any_of(earlier.set, is_new);
  };
  return (renamed && columns.contains(later.old_name)) ||
         std::ranges::any_of(later.columns, reads) || std::ranges::any_of(later.tags, tests);
}

// Returns false if the times, the devices or the tags that stay the same keep two corrections
// apart.
bool may_share_readings(const Correction& a, const Correction& b,
                        const std::set<std::string>& changed) {
  const auto differs = [&](const TagCondition& tag) {
    const auto other = std::ranges::find(b.tags, tag.key, &TagCondition::key);
    return !changed.contains(tag.key) && other != b.tags.end() &&
           !share_any(tag.values, other->values);
  };
  return a.time_min <= b.time_max && b.time_min <= a.time_max &&
         (a.nodes.empty() || b.nodes.empty() || share_any(a.nodes, b.nodes)) &&
         std::ranges::none_of(a.tags, differs);
}

}  // namespace

Result<void> check_undo(Reader& reader, const std::string& id) {
  TimeSpan lost;
  const auto search = [&](Snapshot& context) -> Result<void> {
    const Corrections& all = context.catalog->corrections();
    const auto found = std::ranges::find(all, id, &Correction::id);
    // An undo is the only way out of a correction that cannot be read.
    if (found == all.end() || found->action == Correction::Action::unknown) return {};
    Corrector corrector(*context.db, *context.catalog);
    std::map<std::pair<std::uint64_t, bool>, std::vector<TimeSpan>> rolled;
    const auto look = [&](const Catalog::Log& log, const Catalog::Stream& stream,
                          const storage::ChunkInfo& chunk) -> Result<void> {
      if (!lost.empty() || !selects_log(*found, log) ||
          std::ranges::count(stream.corrections, id, &Correction::id) == 0)
        return {};
      DUNLIN_TRY(context.check_time());
      DUNLIN_ASSIGN(const auto record, storage::History(*context.db).record(chunk));
      DUNLIN_ASSIGN(RollupBody body, RollupBody::decode(record.body));
      if (body.followed.contains(id)) {
        lost.extend(body.followed[id]);
      } else if (found->action == Correction::Action::remove) {
        // The hours would return, and could not follow a later condition or update.
        for (const Correction* const later : stream.corrections) {
          const TimeSpan times =
              chunk.times.intersection(found->times()).intersection(later->times());
          if (later <= &*found || times.empty() || body.followed.contains(later->id) ||
              !may_share_readings(*found, *later, {}))
            continue;
          DUNLIN_ASSIGN(const bool raw_only, corrector.needs_readings(*later));
          if (raw_only) lost.extend(times);
        }
      }
      // Points that were written anew would have to replace the deleted ones.
      const Catalog::Shape& shape = *log.definitions->at(chunk.definition);
      if (!deletes_values(*found) && !found->sets_tags()) return {};
      for (const auto& [tags, hours] : body.series) {
        if (hours.empty() || tag_value(tags, kDatabaseTag).empty() || !matches(tags, found->tags))
          continue;
        DUNLIN_ASSIGN(const bool covered,
                      corrector.covers(*found, log, shape, chunk.entries.first));
        const std::uint64_t series = series_hash(log.node + stream.name, tags);
        const TimeSpan times = chunk.times.intersection(found->times());
        for (const TimeSpan& other : rolled[{series, !covered}]) {
          if (other.overlaps(times)) lost.extend(other.intersection(times));
        }
        rolled[{series, covered}].push_back(times);
      }
      return {};
    };
    return visit_rollups(context, found->times(), look);
  };
  if (const Result<void> done = reader.scan(kCheckTimeMax, search); !done.ok() && lost.empty()) {
    return Error{done.error().code,
                 "cannot check whether the original readings still exist; try again: " +
                     done.error().context};
  }
  if (lost.empty()) return {};
  return Error{
      Errc::invalid_argument,
      "retention has deleted the original readings between " + utc_second_text(lost.first) +
          " and " + utc_second_text(lost.last) +
          ", so the correction cannot be undone; only a rename can be reversed, by another one",
      "retention"};
}

const Correction* dependent_of(const Correction& correction, const Corrections& all) {
  // These follow the later renames.
  std::set<std::string> streams(correction.streams.begin(), correction.streams.end()), columns;
  if (correction.action == Correction::Action::rename_stream) streams = {correction.new_name};
  if (correction.action == Correction::Action::rename_field)
    columns = {correction.old_name, correction.new_name};
  for (const Correction::Assignment& each : correction.set)
    columns.insert(correction.column(each.column)->declared);
  const Correction* newest = nullptr;
  const auto own = std::ranges::find(all, correction.id, &Correction::id);
  if (own == all.end()) return nullptr;
  for (auto later = own + 1; later != all.end(); ++later) {
    const auto is_ours = [&streams](const std::string& stream) { return streams.contains(stream); };
    if (later->undone || std::ranges::none_of(later->streams, is_ours)) continue;
    if (!later->belongs_with(correction) &&
        (correction.action == Correction::Action::rename_stream ||
         (selects_by(*later, correction, columns) &&
          may_share_readings(correction, *later, columns))))
      newest = &*later;
    if (later->action == Correction::Action::rename_stream) streams.insert(later->new_name);
    if (columns.contains(later->old_name)) columns.insert(later->new_name);
  }
  return newest;
}

}  // namespace dunlin::corrections
