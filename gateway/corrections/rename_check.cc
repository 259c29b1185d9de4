#include "gateway/corrections/rename_check.h"

#include <algorithm>

#include "common/base/data_files.h"
#include "common/base/time/wall_clock.h"
#include "common/series/snapshot.h"
#include "gateway/renames/corrected_rules.h"
#include "gateway/rules/alerts.h"

namespace dunlin::gateway {

namespace {

// Compares what each rule watches before and after a rename.
class RenameCheck {
 public:
  RenameCheck(query::Reader& reader, std::string data_dir, series::Correction change)
      : reader_(reader), data_dir_(std::move(data_dir)), change_(std::move(change)) {}

  Result<void> prepare() {
    series::Corrections before;
    DUNLIN_TRY(reader_.scan(query::QueryLimits().time_max, [&](series::Snapshot& snapshot) {
      before = snapshot.catalog->corrections();
      for (const auto& [name, stream] : snapshot.catalog->streams()) {
        for (const series::Catalog::Column& each : stream.columns) {
          if (each.is_tag) tags_of_streams_[name].insert(each.declared);
        }
      }
      return Result<void>();
    }));
    series::Corrections after = before;
    if (!change_.undone) after.push_back(change_);
    DUNLIN_ASSIGN(Lineage::Source source, Lineage::Source::read(log_file_in(data_dir_), after));
    source.corrections = std::move(before);
    before_ = std::make_shared<const Lineage>(source);
    since_ = std::max(utc_now(), before_->time());
    if (change_.undone) {
      for (series::Correction& each : after) each.undone = each.undone || each.id == change_.id;
      source.undone_at[change_.id] = since_ + 1;
    } else {
      after.back().time = since_ + 1;
    }
    source.corrections = std::move(after);
    after_ = std::make_shared<const Lineage>(std::move(source));
    name_the_change();
    DUNLIN_ASSIGN(silences_, fleet::read_silences(data_dir_));
    std::erase_if(silences_, [this](const rules::Silence& each) {
      return each.acknowledges || each.until <= since_ || each.tags.empty();
    });
    DUNLIN_ASSIGN(texts_, read_rule_texts(reader_));
    return {};
  }

  void check(const ManagedRule& rule, const std::vector<ResentAlert>& resent) {
    const Result<rules::Condition> after =
        rule.query ? rule.condition
                   : present_condition(rule.condition_text(), after_->corrections());
    if (!rule.condition.ok() || !after.ok()) return;
    if (rule.query) check_query(rule);
    for (const ResentAlert& each : resent) {
      if (each.rule == rule.name() &&
          after_->present({*after, each.node, each.series}, since_) != Lineage::Keys{each.series})
        found.rules.insert(rule.name());
    }
    if (!rule.row.rule.output.empty() && !rule.row.renamed &&
        misleads_devices(rule.condition_text(), after_->corrections()))
      found.rules.insert(rule.name());
    const LimitTables old_limits = LimitTables::read(data_dir_, *rule.condition, before_);
    const LimitTables new_limits = LimitTables::read(data_dir_, *after, after_);
    for (const Lineage::Move& move : after_->moves({*rule.condition, *after}, since_)) {
      const Result<NodeId> node = NodeId::from_string(move.node);
      if (!node.ok() || (rule.query ? !rule.selects(*node) : !rule.instances.contains(*node)))
        continue;
      const auto instance = rule.instances.find(*node);
      const std::string device = instance == rule.instances.end() ? "" : instance->second.device;
      if (move.kind == Lineage::Move::Kind::selected) found.rules.insert(rule.name());
      if (move.kind == Lineage::Move::Kind::tangled) check_tangled(rule, move, device);
      for (const rules::Condition::Comparison& each : after->comparisons) {
        if (!each.limit) continue;
        const SqlValue* const was =
            old_limits.for_device(device, move.node)(*each.limit, rules::tags_of_series(move.from));
        const SqlValue* const is =
            new_limits.for_device(device, move.node)(*each.limit, rules::tags_of_series(move.to));
        if (was != nullptr && is != nullptr ? *was == *is : was == is) continue;
        found.rules.insert(rule.name());
        found.tables.insert(each.limit->table);
      }
    }
  }

  Unfollowed found;

 private:
  void name_the_change() {
    streams_ = change_.streams;
    if (change_.action == series::Correction::Action::rename_stream) {
      taken_ = change_.streams;
      streams_.push_back(change_.new_name);
    }
    if (change_.action == series::Correction::Action::rename_field) {
      taken_ = {change_.old_name};
      keys_ = {change_.old_name, change_.new_name};
    }
    given_ = {change_.new_name};
    for (const series::Correction::Assignment& each : change_.set) {
      const series::Correction::Column* const column = change_.column(each.column);
      if (column == nullptr) continue;
      keys_.push_back(column->declared);
      given_.push_back(each.value);
      const auto tag =
          std::ranges::find(change_.tags, column->declared, &series::TagCondition::key);
      if (tag == change_.tags.end()) taken_.push_back(column->declared);  // any value may go
      if (tag != change_.tags.end())
        taken_.insert(taken_.end(), tag->values.begin(), tag->values.end());
    }
    // The stream of an undone rename may have another name by now.
    for (const std::string& stream : change_.streams)
      streams_.push_back(present_name({stream, ""}, before_->corrections()).stream);
  }

  // A join or a split matters only to series that fire or are silenced.
  void check_tangled(const ManagedRule& rule, const Lineage::Move& move,
                     const std::string& device) {
    for (const auto& [node, instance] : rule.instances) {
      if (node != kNoDevice && node.to_string() != move.node) continue;
      for (const auto& [key, state] : instance.series) {
        if (state.state == rules::State::firing && (rule.query || key == move.from))
          found.rules.insert(rule.name());
      }
    }
    for (const rules::Silence& each : silences_) {
      if (silence_selects(each, {rule.name(), move.node, device, move.from}, *rule.condition,
                          *before_))
        found.silences.insert(each.rule + " " + rules::series_key(each.tags));
    }
  }

  // SQL follows nothing. A formula follows, unless it has the name that the rename gives.
  void check_query(const ManagedRule& rule) {
    const RuleTexts& texts = texts_[rule.name()];
    const std::vector<std::string> read =
        rule.condition->query.value_or(rules::Condition::Query()).streams;
    const auto names_any = [](const std::string& text, const std::vector<std::string>& names) {
      return std::ranges::any_of(names,
                                 [&](const std::string& name) { return mentions(text, name); });
    };
    if (std::ranges::find_first_of(read, streams_) == read.end() &&
        !names_any(texts.sql + "\n" + texts.formulas, streams_))
      return;
    // It may pair the series with those of another stream by the tag.
    const bool pairs = std::ranges::any_of(read, [&](const std::string& stream) {
      return std::ranges::count(streams_, stream) == 0 &&
             std::ranges::any_of(keys_, [&](const std::string& key) {
               return tags_of_streams_[stream].contains(key);
             });
    });
    if (pairs || names_any(texts.sql, taken_) || names_any(texts.sql, given_) ||
        names_any(texts.formulas, given_) || (change_.sets_tags() && texts.has_patterns()))
      found.rules.insert(rule.name());
    texts.check_tables(reader_, rule.name(), taken_, found);
    texts.check_tables(reader_, rule.name(), given_, found);
    // A column may have the name under another key, or as a part of its text.
    const auto stays_behind = [&](const std::string& node, const std::string& key) {
      const Lineage::Keys keys = after_->present({*rule.condition, node, key}, since_);
      return keys.size() > 1 || (!texts.sql.empty() && keys[0] == key &&
                                 names_any(key, change_.undone ? given_ : taken_));
    };
    for (const auto& [node, instance] : rule.instances) {
      for (const auto& [key, state] : instance.series) {
        if (state.state == rules::State::firing && stays_behind(node.to_string(), key))
          found.rules.insert(rule.name());
      }
    }
    for (const rules::Silence& each : silences_) {
      const std::string key = rules::series_key(each.tags);
      if (each.rule == rule.name() && stays_behind("", key))
        found.silences.insert(each.rule + " " + key);
    }
  }

  query::Reader& reader_;
  const std::string data_dir_;
  const series::Correction change_;
  std::shared_ptr<const Lineage> before_, after_;
  UtcMicros since_ = 0;  // a time just before the change
  // The streams of the rename, the keys of its tags, and the names that it takes away and gives.
  std::vector<std::string> streams_, keys_, taken_, given_;
  std::map<std::string, std::set<std::string>> tags_of_streams_;
  std::vector<rules::Silence> silences_;  // those that last, and select by tags
  std::map<std::string, RuleTexts> texts_;
};

}  // namespace

Result<Unfollowed> check_rename(query::Reader& reader, Alerts& alerts, const std::string& data_dir,
                                series::Correction change) {
  if (!Lineage::is_rename(change)) return Unfollowed();
  DUNLIN_TRY(alerts.list());  // takes the rules and renames of the last moment
  std::vector<ManagedRule> all;
  alerts.read_rules([&all](const ManagedRule& rule) { all.push_back(rule); });
  if (all.empty()) return Unfollowed();
  RenameCheck check(reader, data_dir, std::move(change));
  DUNLIN_TRY(check.prepare());
  const std::vector<ResentAlert> resent = alerts.list_resent();
  for (const ManagedRule& rule : all) check.check(rule, resent);
  return std::move(check.found);
}

}  // namespace dunlin::gateway
