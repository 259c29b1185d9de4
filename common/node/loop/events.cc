#include "common/node/loop/events.h"

#include <algorithm>
#include <utility>

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/utf8.h"

namespace dunlin::node {

namespace {

using namespace replication;

std::string_view notice_name(Notice::Kind kind) {
  switch (kind) {
    case Notice::Kind::refused:
      return "message_refused";
    case Notice::Kind::fork:
      return "fork_detected";
    case Notice::Kind::epoch_begun:
      return "epoch_begun";
    case Notice::Kind::clone:
      return "clone_detected";
    case Notice::Kind::revoked:
      return "node_revoked";
    case Notice::Kind::flush_late:
      return "flush_late";
    case Notice::Kind::former_backlog_late:
      return "former_backlog_late";
    case Notice::Kind::former_backlog_settled:
      return "former_backlog_settled";
    case Notice::Kind::lost:
      return "entries_lost";
    case Notice::Kind::reduced:
      return "readings_reduced_to_summaries";
    case Notice::Kind::cut:
      return "readings_cut";
    case Notice::Kind::labels_dropped:
      return "labels_dropped";
    case Notice::Kind::peer_up:
      return "peer_up";
    case Notice::Kind::peer_down:
      return "peer_down";
    case Notice::Kind::caught_up:
      return "tables_caught_up";
    case Notice::Kind::storage_failed:
      return "storage_failed";
  }
  return "notice";
}

// Converts a notice of the replica to an Event of the public API, if it has an equivalent.
std::optional<Event> event_for(const Notice& notice) {
  switch (notice.kind) {
    case Notice::Kind::peer_up:
      return Event{Event::Kind::peer_up, notice.node.to_string(), notice.detail};
    case Notice::Kind::peer_down:
      return Event{Event::Kind::peer_down, notice.node.to_string(), notice.detail};
    case Notice::Kind::caught_up:
      return Event{Event::Kind::caught_up, notice.node.to_string()};
    case Notice::Kind::cut:
      return Event{Event::Kind::cut, notice.node.to_string(), notice.detail};
    case Notice::Kind::storage_failed:
      return Event{Event::Kind::error, "", notice.detail};
    default:
      return std::nullopt;
  }
}

}  // namespace

void Events::on_event(OnEvent callback) {
  on_event_ = std::move(callback);
  for (const Event& event : std::exchange(early_events_, {}).value_or(std::vector<Event>()))
    publish(event);
}

// A peer may link before the tables have subscribed, so the first events wait for them.
void Events::publish(const Event& event) {
  constexpr std::size_t kEarlyEventsMax = 256;
  if (on_event_) return on_event_(event);
  if (early_events_ && core_.keeps_tables() && early_events_->size() < kEarlyEventsMax)
    early_events_->push_back(event);
}

// Logs each kind of notice at most once a minute per peer, so that a peer cannot flood the output.
void Events::report_notice(const Moment& now, const Notice& notice) {
  const std::optional<Event> event = event_for(notice);
  if (event) publish(*event);
  if (notice.kind == Notice::Kind::fork &&
      core_.options.replica.former_nodes.contains(notice.node)) {
    core_.problems.set(
        "former_branch",
        make_notice("former_key",
                    "The card cannot deliver entries of its original, which was restored or "
                    "revoked. It keeps the readings, but not the changes of tables."));
  }
  if (notice.kind == Notice::Kind::former_backlog_settled)
    return core_.problems.clear("former_backlog");
  if (notice.kind == Notice::Kind::former_backlog_late) {
    core_.problems.set("former_backlog",
                       make_problem("former_key",
                                    "Entries from before the copy are unacknowledged after "
                                    "minutes online. They may still arrive."));
  }
  if (notice.kind == Notice::Kind::labels_dropped) {
    core_.problems.set(
        "labels_dropped",
        make_notice("readings_refused",
                    "The stream " + foreign_text(notice.detail) +
                        " has no room for the labels and states of its last fields.",
                    {.advice = "Its readings are stored. Shorten these texts, or set "
                               "them in the console instead."}));
  }
  const std::string_view name = notice_name(notice.kind);
  const std::string peer = notice.node.to_string();
  const auto repeated = notices_.pass(std::string(name) + peer, now.mono);
  if (!repeated) return;
  const bool of_other = notice.kind == Notice::Kind::revoked && notice.node != core_.replica.self();
  const bool good = of_other || notice.kind == Notice::Kind::reduced ||
                    (event && event->kind != Event::Kind::error);
  telemetry::event(good ? telemetry::Level::info : telemetry::Level::warn, name,
                   {{"node", peer}, {"detail", notice.detail}, {"repeated", *repeated}});
}

void Events::note_own_readings(const Write& write) {
  for (const SegmentRecord& segment : write.segments) {
    const SegmentInfo& info = segment.info;
    if (info.log.node != core_.replica.self() || holds_tables(info.log.track)) continue;
    // Own readings without UTC are those of the present, so they hide no earlier one.
    if (info.time_min <= info.time_max)
      own_earliest_ = std::min(own_earliest_.value_or(info.time_min), info.time_min);
  }
}

void Events::report_own_readings() {
  const UtcMicros earliest = std::exchange(own_earliest_, std::nullopt).value_or(0);
  if (on_readings_) on_readings_(core_.replica.self(), earliest);
}

void Events::report_replicated(const Moment& now, const Replicated& replicated) {
  const auto appended = static_cast<UtcMicros>(replicated.hlc.millis() * 1000);
  if (telemetry::enabled(telemetry::Level::debug)) {
    telemetry::debug("replicated", {{"log", replicated.log.to_string()},
                                    {"last", replicated.last},
                                    {"readings", replicated.readings},
                                    {"durable_us", now.utc}});
  }
  // Notify the listener even if the entries hold no readings. They may record when a device
  // booted, which gives its earlier readings a UTC time.
  if (on_readings_ && !holds_tables(replicated.log.track))
    on_readings_(replicated.log.node, replicated.earliest);
  if (on_replicated_) on_replicated_(replicated, Duration(now.utc - appended));
}

}  // namespace dunlin::node
