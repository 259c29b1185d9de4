#include "gateway/rules/message.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>

#include "common/base/sha256.h"
#include "common/base/text/json.h"
#include "common/base/time/wall_clock.h"
#include "common/query/output/format_table.h"
#include "common/rules/condition.h"
#include "gateway/rules/wording.h"

namespace dunlin::gateway {

namespace {

// With these limits, the text of a group fits into a message of a chat, such as Discord's 2,000
// characters.
constexpr std::size_t kSensorNameBytesMax = 120, kListedReadingBytesMax = 64, kListedMax = 8;
constexpr std::size_t kGroupTextBytesMax = 1600;
constexpr std::size_t kHeaderBytesMax = 1000;

std::string json_line(const nlohmann::json& value) {
  return value.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

std::string short_hash(const std::string& text) {
  return to_hex(sha256(as_bytes(text))).substr(0, 24);
}

std::string listed(const std::vector<std::string>& texts, const char* separator) {
  std::string text;
  for (std::size_t i = 0; i < std::min(texts.size(), kListedMax); ++i)
    text += (i == 0 ? "" : separator) + texts[i];
  if (texts.size() <= kListedMax) return text;
  return text + " and " + std::to_string(texts.size() - kListedMax) + " more";
}

// It begins the only message of an episode that has ended before a channel heard of it.
const std::string kFiredAndEnded = "FIRED AND ENDED ";

std::string heading_of(const std::string& state, const std::string& rule, bool is_news) {
  if (is_news && rule != kProblemRule) return kFiredAndEnded + rule;
  if (rule == kProblemRule)
    return state == "firing" ? "PROBLEM" : state == "ok" ? "RESOLVED" : "WITHDRAWN";
  return (state == "firing" ? "FIRING " : state == "ok" ? "OK " : "WITHDRAWN ") + rule;
}

std::string meaning_of(const std::string& state, bool repeat, bool retired) {
  if (retired) return " A retired sensor raises no alerts.";
  if (state == "ok") return " All is well again.";
  if (state == "withdrawn") return " The rule or the readings changed, or it no longer applies.";
  return repeat ? " It still fires." : "";
}

// Returns a text such as "2026-12-26 03:03 (UTC+1)".
std::string local_minute(UtcMicros utc, const TimeZone& zone) {
  utc = std::clamp<UtcMicros>(utc, 0, kLatestUtc);
  const std::int64_t offset = zone.offset_at(utc / 1'000'000), minutes = std::abs(offset) / 60;
  std::string text = utc_second_text(utc + offset * 1'000'000).substr(0, 16);
  std::ranges::replace(text, 'T', ' ');
  text += " (UTC";
  if (minutes != 0) text += (offset < 0 ? "-" : "+") + std::to_string(minutes / 60);
  if (minutes % 60 != 0) text += ":" + std::to_string(100 + minutes % 60).substr(1);
  return text + ")";
}

nlohmann::json link_to_alerts(const Audience& audience, const std::string& rule) {
  static const TextTemplate kPage =
      TextTemplate::parse("#/alerts{{#rule}}?rule={{rule}}{{/rule}}", {"rule"}).value();
  if (audience.console_url.empty()) return nullptr;
  if (rule == kProblemRule) return audience.console_url;
  return audience.console_url + kPage.render({{"rule", rule}}, TextTemplate::Escape::url);
}

std::string details_of(const rules::Alert& alert, std::int64_t unnotified, const TimeZone& zone) {
  const rules::Episode& episode = alert.episode;
  std::string text;
  if (episode.began != 0) text += " It began at " + local_minute(episode.began, zone) + ".";
  if (episode.ended != 0) text += " It ended at " + local_minute(episode.ended, zone) + ".";
  if (!alert.value.empty()) text += " The condition is " + rules::title_of(alert.condition) + ".";
  if (unnotified > 0)
    text += " Earlier episodes without a message: " + std::to_string(unnotified) + ".";
  return text;
}

// Returns the facts of a group. A fact in which its alerts differ is null, or with `list` a text of
// its different values.
nlohmann::json shared_facts(const std::vector<const nlohmann::json*>& objects, bool list) {
  std::set<std::string> keys;
  for (const nlohmann::json* each : objects) {
    for (const auto& member : each->items()) {
      if (keys.size() < 64) keys.insert(member.key());  // devices choose the names of tags
    }
  }
  static const nlohmann::json kNone;
  nlohmann::json shared = nlohmann::json::object();
  for (const std::string& key : keys) {
    std::vector<const nlohmann::json*> values;
    for (const nlohmann::json* each : objects)
      values.push_back(each->contains(key) ? &each->at(key) : &kNone);
    const bool same = std::ranges::all_of(values, [&](auto* each) { return *each == *values[0]; });
    shared[key] = same ? *values[0] : values[0]->is_object() ? shared_facts(values, list) : kNone;
    if (same || !list || !shared[key].is_null()) continue;
    std::vector<std::string> texts;
    std::set<std::string> seen;
    for (const nlohmann::json* each : values) {
      if (each->is_string() && seen.insert(each->get<std::string>()).second)
        texts.push_back(cut_to(each->get<std::string>(), kSensorNameBytesMax));
    }
    shared[key] = listed(texts, ", ");
  }
  return shared;
}

nlohmann::json facts_of_group(const nlohmann::json& alerts, bool list, bool own_texts) {
  std::vector<const nlohmann::json*> objects;
  std::vector<std::string> lines;
  std::string ids;
  const bool of_problems = alerts.at(0).value("rule", "") == kProblemRule;
  for (const nlohmann::json& each : alerts) {
    objects.push_back(&each);
    ids += each.value("id", "");
    const nlohmann::json& value = each.at("reading");
    lines.push_back(own_texts || of_problems
                        ? each.value("text", "")
                        : each.value("sensor", "") + (value.is_null()
                                                          ? ""
                                                          : ": " + cut_to(value.get<std::string>(),
                                                                          kListedReadingBytesMax)));
  }
  nlohmann::json facts = shared_facts(objects, list);
  const nlohmann::json& first = alerts.at(0);
  const std::string state = first.value("state", "");
  const std::string heading =
      heading_of(state, first.value("rule", ""), std::ranges::any_of(objects, [](const auto* each) {
                   return each->value("title", "").starts_with(kFiredAndEnded);
                 }));
  const std::string count = std::to_string(alerts.size());
  const std::string title =
      heading + (of_problems ? " (" + count + ")" : " on " + count + " sensors");
  const std::string change = state == "ok" ? "ended" : "began";
  const nlohmann::json* earliest = nullptr;
  for (const nlohmann::json* each : objects) {
    if (each->at(change).is_string() &&
        (earliest == nullptr ||
         each->at(change).get<std::string>() < earliest->at(change).get<std::string>()))
      earliest = each;
  }
  std::string about = first.value("condition", "") + "." +
                      meaning_of(state, facts["repeat"] == true, facts["retired"] == true) + " ";
  if (earliest != nullptr)
    about += "The first " + change + " at " + earliest->value("local_time", "") + ". ";
  if (own_texts) about.clear();
  facts["id"] = short_hash(ids) + "-" + state;
  facts["title"] = query::printable(title);
  facts["text"] = query::printable(of_problems ? listed(lines, " ")
                                               : title + ": " + about + listed(lines, "; "));
  if (!own_texts) facts["text"] = cut_to(facts.value("text", ""), kGroupTextBytesMax);
  facts["count"] = alerts.size();
  facts["alerts"] = alerts;
  return facts;
}

// Says in a gathered message how often its series have changed.
void add_changes(nlohmann::json& facts, std::int64_t changes) {
  if (changes == 0) return;
  facts["changes"] = changes;
  facts["text"] = facts.value("text", "") + " Flapping: " + std::to_string(changes) +
                  (changes == 1 ? " change" : " changes") +
                  " since the last message. Further changes are gathered.";
}

// Adds the facts that only templates have.
nlohmann::json for_templates(nlohmann::json facts) {
  if (!facts.contains("alerts")) facts["alerts"] = nlohmann::json::array({facts});
  for (nlohmann::json& each : facts["alerts"]) each["last"] = false;
  facts["alerts"].back()["last"] = true;
  facts["firing"] = facts["state"] == "firing";
  facts["now"] = utc_text(utc_now());
  return facts;
}

std::optional<TextTemplate> template_in(config::Table& table, const std::string& key,
                                        const std::string& text) {
  static const std::vector<std::string> kNames{"alerts",     "began",
                                               "condition",  "count",
                                               "device",     "ended",
                                               "episode",    "firing",
                                               "fleet",      "id",
                                               "last",       "node",
                                               "now",        "repeat",
                                               "rule",       "sensor",
                                               "state",      "stream",
                                               "tags",       "text",
                                               "title",      "unnotified_episodes",
                                               "value",      "reading",
                                               "local_time", "link",
                                               "summary",    "retired",
                                               "changes"};
  Result<TextTemplate> parsed = TextTemplate::parse(text, kNames);
  if (parsed.ok()) return *std::move(parsed);
  table.add_error(key, parsed.error().context);
  return std::nullopt;
}

}  // namespace

Message message_of(const Subject& subject, const rules::Alert& alert, const rules::Alert* notified,
                   const Audience& audience) {
  using nlohmann::json;
  const std::int64_t unnotified =
      std::max<std::int64_t>(alert.episode.count - 1 - (notified ? notified->episode.count : 0), 0);
  const std::string episode =
      short_hash(subject.rule + "\n" + subject.node + subject.row.value_or(subject.series) + "\n" +
                 alert.condition + "\n" + std::to_string(alert.episode.id));
  const bool same_episode = notified != nullptr && notified->episode.id == alert.episode.id;
  const bool repeat = same_episode && notified->state == rules::State::firing &&
                      alert.state == rules::State::firing;
  const std::string sensor = subject.sensor.empty() ? subject.device : subject.sensor;
  const std::string reading = subject.reading.empty() ? alert.value : subject.reading;
  const std::string summary =
      subject.retired     ? query::printable(sensor) + " was retired."
      : subject.off_hours ? "The hours of the rule have ended for " + query::printable(sensor) + "."
      : !subject.summary.empty()
          ? subject.summary
          : sensor + ": " + (reading.empty() ? rules::title_of(alert.condition) : reading) + ".";
  const UtcMicros changed =
      alert.state == rules::State::ok ? alert.episode.ended : alert.episode.began;
  const std::string heading =
      heading_of(rules::state_name(alert.state), subject.rule,
                 alert.state == rules::State::ok &&
                     (notified == nullptr || notified->state == rules::State::ok));
  const std::string title = sensor.empty() ? heading : heading + " on " + sensor;
  // Other problems may remain, so the end of one does not say that all is well.
  const std::string text = subject.rule == kProblemRule
                               ? title + ": " + summary
                               : heading + ": " + summary +
                                     (subject.off_hours ? ""
                                                        : meaning_of(rules::state_name(alert.state),
                                                                     repeat, subject.retired));
  Message message{episode + "-" + rules::state_name(alert.state),
                  query::printable(text + details_of(alert, unnotified, audience.zone)),
                  {},
                  query::printable(title)};
  // An episode can have one state in several messages: in a repeat, after a withdrawal, or after an
  // outdated message of another gateway. The time of the previous message tells them apart.
  if (notified != nullptr) message.id += "-" + std::to_string(notified->recorded);
  const auto time = [](UtcMicros utc) { return utc == 0 ? json() : json(utc_text(utc)); };
  json tags = json::object(), stream;
  for (const auto& [key, value] : rules::tags_of_series(subject.series))
    (key == rules::kStreamTag ? stream : tags[key]) = value;
  message.json =
      json_line({{"id", message.id},
                 {"episode", episode},
                 {"state", rules::state_name(alert.state)},
                 {"repeat", repeat},
                 {"retired", subject.retired},
                 {"count", 1},
                 {"title", message.title},
                 {"text", message.text},
                 {"fleet", subject.fleet},
                 {"rule", subject.rule},
                 {"condition", rules::title_of(alert.condition)},
                 {"summary", summary},
                 {"sensor", sensor},
                 {"device", subject.device},
                 {"node", subject.node},
                 {"stream", stream},
                 {"tags", tags},
                 {"value", alert.value.empty() ? json() : json(alert.value)},
                 {"reading", reading.empty() ? json() : json(reading)},
                 {"local_time", changed == 0 ? json() : json(local_minute(changed, audience.zone))},
                 {"link", link_to_alerts(audience, subject.rule)},
                 {"began", time(alert.episode.began)},
                 {"ended", time(alert.episode.ended)},
                 {"unnotified_episodes", unnotified}});
  return message;
}

Message test_message(const std::string& fleet, const std::string& channel,
                     const Audience& audience) {
  const UtcMicros now = utc_now();
  rules::Alert alert{rules::State::firing, "test", "gateway"};
  alert.episode.id = alert.episode.began = now;
  Message message = message_of({fleet, "test", "", "test"}, alert, nullptr, audience);
  nlohmann::json facts = parse_json(message.json);
  facts["state"] = "test";
  facts["id"] = message.id = facts.value("episode", "") + "-test";
  facts["title"] = message.title = "TEST of the channel " + channel;
  facts["text"] = message.text = message.title + ": Dunlin can reach you. The time is " +
                                 local_minute(now, audience.zone) + ".";
  facts["summary"] = "Dunlin can reach you.";
  facts["link"] = link_to_alerts(audience, "");
  message.json = json_line(facts);
  return message;
}

MessageFormat::MessageFormat(config::Table& table, const std::string& type) {
  if (table.has("title")) title_ = template_in(table, "title", table.required_text("title"));
  if (table.has("text")) text_ = template_in(table, "text", table.required_text("text"));
  use_templates_of(type, table);
  if (type != "webhook") return;
  if (table.has("body")) body_ = template_in(table, "body", table.required_text("body"));
  read_headers(table);
  if (body_ && body_escape_ == TextTemplate::Escape::json) check_json_body(table);
  if (!table.has("body") && body_escape_ != TextTemplate::Escape::json)
    table.add_error("body", "is needed, because the Content-Type is not JSON");
}

void MessageFormat::use_templates_of(const std::string& type, config::Table& table) {
  static const std::map<std::string, std::string> kBodies{
      {"ntfy", "{{text}}"},
      {"slack", R"({"text": "{{text | chat}}{{#link}} {{link}}{{/link}}"})"},
      {"discord", R"({"content": "{{text | chat}}{{#link}} {{link}}{{/link}}"})"},
      {"alertmanager", R"([{{#alerts}}{
        "labels": {"alertname": "{{rule}}", "device": "{{device}}", "sensor": "{{sensor}}",
                   "episode": "{{episode}}"},
        {{^firing}}"endsAt": "{{now}}",{{/firing}}
        {{#link}}"generatorURL": "{{link}}",{{/link}}
        "annotations": {"summary": "{{text}}"}
      }{{^last}},{{/last}}{{/alerts}}])"}};
  if (kBodies.contains(type)) body_ = template_in(table, "type", kBodies.at(type));
  if (type != "ntfy") return;
  content_type_ = "text/plain; charset=utf-8";
  body_escape_ = TextTemplate::Escape::line;
  constexpr std::pair<const char*, const char*> kHeaders[] = {
      {"Title", "{{title}}"},
      {"Click", "{{link}}"},
      {"Priority", "{{#firing}}high{{/firing}}{{^firing}}default{{/firing}}"},
      {"Tags", "{{#firing}}warning{{/firing}}{{^firing}}white_check_mark{{/firing}}"}};
  for (const auto& [name, text] : kHeaders)
    headers_.emplace_back(name, template_in(table, "type", text).value());
}

void MessageFormat::read_headers(config::Table& table) {
  for (const auto& [name, text] : table.table("headers").text_pairs()) {
    std::string lower;
    for (const char c : name)
      lower += static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    if (name.empty() ||
        lower.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-_") != name.npos ||
        lower == "content-length" || lower == "transfer-encoding" || lower == "idempotency-key") {
      table.add_error("headers", "cannot have the header \"" + name + "\"");
    } else if (text != query::printable(text)) {
      table.add_error("headers", "the value of " + name + " should be one line");
    } else if (lower == "content-type") {
      content_type_ = text;
    } else if (auto parsed = template_in(table, "headers", text)) {
      headers_.emplace_back(name, *std::move(parsed));
    }
  }
  const std::string type = content_type_.substr(0, content_type_.find(';'));
  if (type == "text/plain") {
    body_escape_ = TextTemplate::Escape::line;
  } else if (type == "application/x-www-form-urlencoded") {
    body_escape_ = TextTemplate::Escape::url;
  } else if (!type.ends_with("json")) {
    table.add_error("headers",
                    "the Content-Type should be application/json, text/plain or "
                    "application/x-www-form-urlencoded, so that values can be escaped");
  }
}

// The samples have texts where numbers are likely. So they also show a placeholder outside of
// quotes, through which a device could add members.
void MessageFormat::check_json_body(config::Table& table) const {
  for (const char* state : {"firing", "ok", "withdrawn"}) {
    const Message sample = message_of(
        {"fleet", "rule", "node", "device", R"({"tag":"text"})"},
        {rules::state_from(state), "condition", "device", {1, 1, 1, 1}, "text"}, nullptr);
    for (const std::vector<Message>& alerts : {std::vector{sample}, std::vector{sample, sample}}) {
      const std::string body = compose(alerts).body;
      if (!parse_json(body).is_discarded()) continue;
      return table.add_error("body",
                             "gives no valid JSON; put each value in quotes, and write "
                             "{{^last}},{{/last}} between alerts");
    }
  }
}

Message MessageFormat::compose(std::span<const Message> alerts) const {
  using nlohmann::json;
  constexpr auto kLine = TextTemplate::Escape::line;
  json all = json::array();
  std::int64_t changes = 0;
  for (const Message& each : alerts) {
    json facts = parse_json(each.json);
    if (each.changes > 0) facts["changes"] = each.changes;
    changes += each.changes;
    if (text_) facts["text"] = text_->render(for_templates(facts), kLine);
    all.push_back(std::move(facts));
  }
  const bool single = all.size() == 1;
  json facts = single ? all[0] : facts_of_group(all, false, text_.has_value());
  json shown = for_templates(single ? all[0] : facts_of_group(all, true, text_.has_value()));
  add_changes(facts, changes);
  add_changes(shown, changes);
  if (title_) facts["title"] = shown["title"] = title_->render(shown, kLine);
  Message message{facts.value("id", ""), facts.value("text", ""), json_line(facts),
                  facts.value("title", "")};
  if (facts["link"].is_string()) message.link = facts.value("link", "");
  message.body = body_ ? body_->render(shown, body_escape_) : message.json;
  message.headers = {"Content-Type: " + content_type_, "Idempotency-Key: " + message.id};
  for (const auto& [name, value] : headers_)
    message.headers.push_back(name + ": " + cut_to(value.render(shown, kLine), kHeaderBytesMax));
  return message;
}

}  // namespace dunlin::gateway
