// The part of Alerts that sends the episodes of backlogs.
#include <algorithm>

#include "common/base/text/text.h"
#include "gateway/rules/alerts.h"

namespace dunlin::gateway {

namespace {

// Returns the sentence that follows the summary of the last episode.
std::string backlog_sentence(const std::vector<PastEpisode>& episodes) {
  if (episodes.size() == 1) return " The readings arrived late.";
  Duration all{};
  for (const PastEpisode& each : episodes) all += Duration(each.ended - each.began);
  const std::int64_t minutes = std::chrono::ceil<std::chrono::minutes>(all).count();
  return " The readings arrived late, and have " + count_of(episodes.size(), "episode") + " of " +
         (minutes < 180 ? count_of(minutes, "minute") : count_of((minutes + 30) / 60, "hour")) +
         " in all.";
}

}  // namespace

void Alerts::visit_backlog(const Backlogs::Key& key, const VisitWatched& visit) const {
  const auto rule = manager_.rules().find(key.rule);
  if (rule == manager_.rules().end() || !rule->second.condition.ok()) return;
  // A formula has an instance only for the devices that have had a row.
  const auto instance = rule->second.instances.find(key.node);
  const AlertInstance absent{backlogs_.found().at(key).device, "gateway"};
  if (instance != rule->second.instances.end()) {
    visit({rule->second, key.node, instance->second, key.series});
  } else if (rule->second.query && rule->second.selects(key.node)) {
    visit({rule->second, key.node, absent, key.series});
  }
}

std::vector<PastEpisode> Alerts::owed_episodes(const Watched& watched,
                                               const std::string& channel) const {
  if (std::ranges::count(watched.rule.channels, channel) == 0 ||
      wording_.is_retired(watched.named()))
    return {};
  const Backlogs::Key key{watched.rule.name(), watched.node, watched.series};
  std::vector<PastEpisode> episodes = backlogs_.unheard(key, channel);
  const auto state = watched.instance.series.find(watched.series);
  const rules::Episode live =
      state == watched.instance.series.end() ? rules::Episode() : state->second.episode;
  std::erase_if(episodes, [&](const PastEpisode& each) {
    const bool is_live = live.began != 0 && each.ended > live.began &&
                         each.began < (live.ended != 0 ? live.ended : kLatestUtc);
    const rules::Alert alert{.episode = {each.began, 1, each.began, each.ended}};
    if (watched.rule.has_default_channels() && !suits_default(watched, channel, alert, nullptr))
      return true;
    return is_live || each.fired < watched.rule.row.time ||
           silence_of(watched, each.ended) != nullptr;
  });
  return episodes;
}

void Alerts::follow_backlogs() {
  const auto notifies = [this](const ManagedRule& rule) {
    return std::ranges::any_of(rule.channels,
                               [this](const auto& each) { return notifiers_.contains(each); });
  };
  backlogs_.update(manager_.rules(), notifies, manager_.nodes(), names_.by_present_keys(notified_));
  // A search may be older than a rename.
  if (const Lineage& lineage = *manager_.lineage(); lineage.version() != 0) {
    backlogs_.rename([&](const Backlogs::Key& key) {
      const auto rule = manager_.rules().find(key.rule);
      if (rule == manager_.rules().end() || !rule->second.condition.ok()) return key.series;
      return lineage
          .present({*rule->second.condition, key.node.to_string(), key.series}, lineage.time())
          .front();
    });
  }
  backlogs_.offer_open([this](const Backlogs::Key& key, const Backlogs::Found& open) {
    const auto rule = manager_.rules().find(key.rule);
    if (rule == manager_.rules().end() || !rule->second.condition.ok()) return true;
    const auto instance = rule->second.instances.find(key.node);
    if (instance == rule->second.instances.end()) return !rule->second.query;
    const Watched watched{rule->second, key.node, instance->second, key.series};
    if (wording_.is_retired(watched.named())) return true;
    // The entry goes once the rule shows the episode, so that nothing says `ok` before.
    if (manager_.begin_late(rule->second, key.node, key.series, open.episodes[0])) return false;
    return silence_of(watched, manager_.nodes().now.utc) != nullptr;
  });
  backlogs_.forget_if([this](const Backlogs::Key& key, const Backlogs::Found&) {
    bool is_owed = false;
    visit_backlog(key, [&](const Watched& watched) {
      for (const auto& [channel, notifier] : notifiers_)
        is_owed = is_owed || !owed_episodes(watched, channel).empty();
    });
    return !is_owed;
  });
}

void Alerts::add_backlogs(const std::string& channel,
                          Notifier::Notifications& notifications) const {
  for (const auto& entry : backlogs_.found()) {
    const Backlogs::Key& key = entry.first;
    // The present state goes first. While the channel knows that the rule fires, the state `ok`
    // would contradict that.
    const auto rule = manager_.rules().find(key.rule);
    if (rule == manager_.rules().end() || !rule->second.condition.ok()) continue;
    const auto row_of = [&](fleet::AlertKey named) {
      named.series = names_.row_of(named, *rule->second.condition);
      return named;
    };
    const fleet::AlertKey present = row_of({channel, key.rule, key.node.to_string(), key.series});
    const auto last = notified_.find(present);
    if (!backlogs_.is_settled(key, manager_.nodes().now.mono) || notifications.contains(present) ||
        (last != notified_.end() && last->second.state == rules::State::firing))
      continue;
    visit_backlog(key, [&](const Watched& watched) {
      const std::vector<PastEpisode> episodes = owed_episodes(watched, channel);
      if (episodes.empty()) return;
      const PastEpisode& newest = episodes.back();
      const rules::Alert alert{
          rules::State::ok,
          entry.second.condition,
          "gateway",
          {episodes[0].began, std::ssize(episodes), newest.began, newest.ended},
          newest.value};
      const Wording::Series named = watched.named();
      const Subject subject{.fleet = options_.fleet,
                            .rule = key.rule,
                            .node = named.node,
                            .device = named.device,
                            .series = key.series,
                            .sensor = wording_.sensor(named),
                            .reading = wording_.reading(named, alert.value),
                            .summary = wording_.summary(named, alert.value, Wording::Tense::fired) +
                                       backlog_sentence(episodes)};
      notifications[row_of(Backlogs::alert_key(key, channel))] = {
          alert, message_of(subject, alert, nullptr, notifiers_.at(channel).channel().audience)};
    });
  }
}

}  // namespace dunlin::gateway
