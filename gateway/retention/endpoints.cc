#include "gateway/retention/endpoints.h"

#include "common/api/request_body.h"
#include "common/base/text/text.h"
#include "common/base/text/units.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/internal_stream.h"
#include "gateway/feature.h"
#include "gateway/retention/usage.h"

namespace dunlin::gateway::retention {

namespace {

using nlohmann::json;

SqlValue whole(double number) {
  return std::int64_t{std::llround(number)};
}

Result<SqlResult> list_rules(Rules& source) {
  using Source = RetentionRule::Source;
  DUNLIN_ASSIGN(const RetentionRules rules, source.get());
  SqlResult out{
      {"streams", "database", "raw", "hourly", "strict", "source", "requested_by", "time"}, {}};
  for (const RetentionRule& rule : rules.rules) {
    const std::string& tag = rule.database;
    out.rows.push_back(
        {rule.streams,
         tag.empty() ? tag : tag.substr(0, tag.find('/')) + "/" + rules.policy_of(tag),
         series::keep_text(rule.keep.raw), series::keep_text(rule.keep.hourly),
         std::int64_t{rule.keep.strict},
         rule.source == Source::fleet    ? "fleet"
         : rule.source == Source::stream ? "[[stream]]"
                                         : "[[track]] " + rule.track_name,
         rule.requested_by, rule.time == 0 ? SqlValue() : SqlValue(rule.time)});
  }
  return out;
}

Result<Duration> length_from(const std::string& text) {
  if (text == "forever") return Duration();
  // 0 could mean "not at all" as well as "for ever", and "6m" could mean months.
  const Result<Duration> length = parse_duration(text);
  if (length.ok() && *length > Duration() && !text.ends_with('m')) return *length;
  return {Errc::invalid_argument,
          "give a duration in days, hours or seconds, such as 90d, or the word forever"};
}

class Endpoints {
 public:
  Endpoints(Context& context, Rules& rules) : context_(context), rules_(rules) {}

  // A survey reads the whole index, so only one at a time may occupy a thread of the server.
  http::Response answer(const http::Request& request) {
    const std::unique_lock turn(mutex_, std::chrono::system_clock::now() + std::chrono::seconds(1));
    if (!turn.owns_lock())
      return http::problem(Error{Errc::backpressure, "the gateway is counting; try again", "busy"});
    if (request.method != "POST") return respond(list_streams());
    const Result<json> done = change(request);
    if (!done.ok()) return plan_problem(done.error());
    return {.body = done->dump(-1, ' ', false, json::error_handler_t::replace) + "\n"};
  }

 private:
  struct Size {
    double readings = 0, raw_bytes = 0, rollup_bytes = 0;
  };

  Result<SqlResult> list_streams() {
    DUNLIN_ASSIGN(const RetentionRules rules, rules_.get());
    if (const Instant began = steady_now(); began >= sizes_expire_) {
      sizes_.clear();
      const auto add = [this](const Group& group, const Piece& piece) {
        Size& size = sizes_[group];
        size.readings += piece.readings;
        (piece.rollup ? size.rollup_bytes : size.raw_bytes) += piece.bytes;
      };
      DUNLIN_ASSIGN(sizes_whole_, survey(context_.log_path(), rules, std::chrono::seconds(1), add));
      const auto took = steady_now() - began;
      if (took > std::chrono::milliseconds(200)) sizes_expire_ = began + 30 * took;
    }
    SqlResult out{{"stream", "readings", "raw_bytes", "rollup_bytes", "retention"}, {}};
    out.truncated = !sizes_whole_;
    for (auto each = sizes_.begin(); each != sizes_.end();) {
      const std::string& stream = each->first.stream;
      Size sum;
      std::set<std::string> keeps;
      for (; each != sizes_.end() && each->first.stream == stream; ++each) {
        sum.readings += each->second.readings;
        sum.raw_bytes += each->second.raw_bytes;
        sum.rollup_bytes += each->second.rollup_bytes;
        keeps.insert(each->first.keep(rules).describe());
      }
      out.rows.push_back({stream, whole(sum.readings), whole(sum.raw_bytes),
                          whole(sum.rollup_bytes), joined(keeps, "; ")});
    }
    return out;
  }

  // Describes the streams that `rule` selects, under the rules `before` and `after` a change.
  Result<json> preview(const RetentionRule& rule, const RetentionRules& before,
                       const RetentionRules& after) const {
    struct Effect {
      std::set<std::string> before, after;
      double readings = 0, bytes = 0, old_readings = 0, old_bytes = 0, freed_bytes = 0;
    };
    std::map<std::string, Effect> effects;
    std::map<Group, std::pair<Effect*, Keep>> groups;
    const UtcMicros now = utc_now();
    const auto add = [&](const Group& group, const Piece& piece) {
      const auto [known, fresh] = groups.try_emplace(group);
      auto& [effect, keep] = known->second;
      if (fresh) {
        keep = group.keep(after);
        const bool selected = rule.matches(group.stream) &&
                              (rule.database.empty() || group.database == rule.database);
        if (!selected && keep == group.keep(before)) return;
        effect = &effects[group.stream];
        effect->before.insert(group.keep(before).describe());
        effect->after.insert(keep.describe());
      }
      if (effect == nullptr) return;
      const auto [old, freed] = piece.expiry(keep, now);
      effect->freed_bytes += freed;
      effect->readings += piece.readings;
      effect->bytes += piece.bytes;
      effect->old_readings += old * piece.readings;
      effect->old_bytes += old * piece.bytes;
    };
    DUNLIN_ASSIGN(const bool all,
                  survey(context_.log_path(), before, std::chrono::seconds(3), add));
    json rows = json::array();
    for (const auto& [stream, effect] : effects) {
      rows.push_back(json::array({stream, joined(effect.before, "; "), joined(effect.after, "; "),
                                  std::llround(effect.readings), std::llround(effect.bytes),
                                  std::llround(effect.old_readings), std::llround(effect.old_bytes),
                                  std::llround(effect.freed_bytes)}));
    }
    const json warning =
        effects.empty() ? json("No stream matches " + rule.streams +
                               (rule.database.empty() ? "." : " in " + rule.database + "."))
        : all           ? json()
                        : json("The numbers leave out some readings that arrived in the last day.");
    return json{{"columns",
                 {"stream", "before", "after", "readings", "bytes", "old_readings", "old_bytes",
                  "freed_bytes"}},
                {"rows", std::move(rows)},
                {"truncated", false},
                {"warning", warning}};
  }

  Result<json> change(const http::Request& request) {
    const bool removes = request.path.ends_with("/remove");
    api::Body body(request);
    RetentionRule rule{.streams = body.get<std::string>("streams")};
    const auto database = body.get<std::string>("database", "");
    const std::string raw = removes ? "forever" : body.get<std::string>("raw");
    const std::string hourly = removes ? "forever" : body.get<std::string>("hourly", "forever");
    const bool strict = !removes && body.get<bool>("strict", false);
    const bool dry_run = body.get<bool>("dry_run", false);
    DUNLIN_ASSIGN(const RetentionRules before, rules_.get());
    rule.database = before.tag_of(database);
    body.require(database.empty() == rule.database.empty(), "the database has no name");
    DUNLIN_TRY(body.check());
    const RetentionRule* const old = before.find(rule.streams, rule.database);
    if (old != nullptr) rule = *old;
    if (removes && old == nullptr)
      return {Errc::not_found, "the fleet has no such policy; `dunlin retention list` shows them"};
    if (removes && !rule.policy.empty())
      return {Errc::invalid_argument,
              "InfluxQL has made this retention policy; set it to forever, or delete it with "
              "its points by DROP RETENTION POLICY"};
    DUNLIN_ASSIGN(rule.keep.raw, length_from(raw));
    DUNLIN_ASSIGN(rule.keep.hourly, length_from(hourly));
    rule.keep.strict = strict;

    RetentionRules after = before;
    const auto write = [&](bool trial) {
      const series::RetentionWriter writer{*context_.tables(), request.user, trial};
      return removes ? writer.remove(after, rule) : writer.set(after, rule, utc_now());
    };
    DUNLIN_TRY(write(true));
    DUNLIN_ASSIGN(json effects, preview(rule, before, after));
    if (dry_run) return effects;
    DUNLIN_TRY(write(false));
    return effects;
  }

  Context& context_;
  Rules& rules_;
  std::timed_mutex mutex_;
  std::map<Group, Size> sizes_;
  bool sizes_whole_ = true;
  Instant sizes_expire_{};
};

}  // namespace

void add_endpoints(Context& context, Rules& rules) {
  const http::Handler answer = std::bind_front(
      &Endpoints::answer, &context.keep(std::make_unique<Endpoints>(context, rules)));
  context.route("GET", "/v1/retention", Permission::read,
                [&rules](const http::Request&) { return respond(list_rules(rules)); });
  context.route("POST", "/v1/retention", Permission::write, answer);
  context.route("POST", "/v1/retention/remove", Permission::write, answer);
  context.route("GET", "/v1/streams", Permission::read, answer);
}

}  // namespace dunlin::gateway::retention
