#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "common/base/config/table.h"
#include "common/base/time/time_zone.h"
#include "common/rules/alert_state.h"
#include "gateway/rules/text_template.h"

namespace dunlin::gateway {

// The rule of the messages about problems. No user's rule can have this name.
inline constexpr char kProblemRule[] = "@problems";

// One alert, or a group of them, ready for a channel.
struct Message {
  std::string id;          // the same on every gateway and in every attempt
  std::string text;        // one human-readable line
  std::string json;        // all facts, including `id` and `text`
  std::string title = {};  // such as "FIRING warm on pond (Freezer)"
  std::string link = {};   // the address of a page of the console, or ""
  // MessageFormat sets these members for a webhook.
  std::string body = {};
  std::vector<std::string> headers = {};  // such as "Content-Type: application/json"
  // If the series flaps, how often it has changed since the channel's last message; else 0.
  std::int64_t changes = 0;
};

struct Subject {
  std::string fleet, rule, node, device;
  std::string series = {};  // see rules::series_key()
  // Wording gives these texts. They default to the device and to the plain value.
  std::string sensor = {}, reading = {};
  std::string summary = {};  // one sentence; it defaults to one of the sensor and the reading
  bool retired = false;      // the alert is withdrawn because its sensor is retired
  bool off_hours = false;    // the alert has ended with the hours of its rule
  // Stands for `series` in the ids, which a rename must not change. See AlertNames::row_of().
  std::optional<std::string> row = {};
};
// Where the readers of a channel are.
struct Audience {
  TimeZone zone = {};
  std::string console_url = {};  // ends with '/'; "" gives no links
};
// Formats an alert. `notified` is the channel's last message about this rule and series, or null.
Message message_of(const Subject& subject, const rules::Alert& alert, const rules::Alert* notified,
                   const Audience& audience = {});
// Returns a message with the state `test`, the present time and a new id.
Message test_message(const std::string& fleet, const std::string& channel,
                     const Audience& audience);

// Joins alerts into one message, and applies the templates of a channel. Thread-safe.
class MessageFormat {
 public:
  MessageFormat() = default;
  // Reads the keys `title` and `text`, and for the type `webhook` also `body` and `headers`.
  // Records errors in the table's document, also if a JSON body would not be valid.
  MessageFormat(config::Table& table, const std::string& type);

  // `alerts` come from message_of(), and have one rule and one state. There is at least one.
  Message compose(std::span<const Message> alerts) const;
  // Returns whether a body passes on `text`, and leaves no way to tell episodes apart.
  bool has_body_for_people() const {
    return body_ && body_->inserts("text") && !body_->inserts("episode");
  }

 private:
  void use_templates_of(const std::string& type, config::Table& table);
  void read_headers(config::Table& table);
  void check_json_body(config::Table& table) const;

  std::optional<TextTemplate> title_, text_, body_;
  std::vector<std::pair<std::string, TextTemplate>> headers_;
  std::string content_type_ = "application/json";
  TextTemplate::Escape body_escape_ = TextTemplate::Escape::json;
};

}  // namespace dunlin::gateway
