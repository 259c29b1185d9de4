#include "common/inputs/drivers/mqtt/announcements.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/daemon/broker_access.h"
#include "common/formats/field_spec.h"
#include "common/inputs/cleaning/name_pattern.h"
#include "common/inputs/format_names.h"

namespace dunlin::inputs {

namespace {

// Returns the first level that these filters have in common, or else "+".
std::string base_topic(const std::vector<std::string>& filters) {
  std::string base;
  for (const std::string& filter : filters) {
    const std::string level = filter.substr(0, filter.find('/'));
    if (level.find_first_of("{#$") != level.npos || (!base.empty() && level != base)) return "+";
    base = level;
  }
  return base.empty() ? "+" : base;
}

std::string group_in(const std::string& lines) {
  return lines.substr(0, lines.find('\n'));
}

}  // namespace

// Finds the announcements in a message: its outermost objects. It builds no document, which would
// take ten times the memory of a list of devices.
class Announcements::Scanner final : public nlohmann::json_sax<nlohmann::json> {
 public:
  using Members = std::map<std::string, std::string>;
  using OnFound = std::function<void(Members&, const std::string& lines)>;
  Scanner(const Announcements& owner, OnFound on_found)
      : owner_(owner), on_found_(std::move(on_found)) {}

  bool null() override { return true; }
  bool boolean(bool value) override { return scalar(value ? "true" : "false"); }
  bool number_integer(std::int64_t value) override { return scalar(std::to_string(value)); }
  bool number_unsigned(std::uint64_t value) override { return scalar(std::to_string(value)); }
  bool number_float(double, const std::string& text) override { return scalar(text); }
  bool string(std::string& text) override { return scalar(text); }
  bool binary(binary_t&) override { return true; }
  bool start_array(std::size_t) override { return true; }
  bool end_array() override { return true; }
  bool parse_error(std::size_t, const std::string&, const nlohmann::json::exception&) override {
    return false;
  }
  bool key(std::string& name) override {
    open_.back().key = name.substr(0, kKeyBytesMax);
    return true;
  }
  bool start_object(std::size_t) override {
    open_.push_back({{}, {}, lines_.size()});
    return true;
  }
  bool end_object() override {
    Object& object = open_.back();
    const std::string field = object.members[owner_.field_member_];
    if (owner_.field_member_.empty() ? open_.size() == 1 : !field.empty()) {
      lines_.resize(object.lines_before);  // inner objects describe only parts of this field
      lines_ += "\n" + field + "\t";
      for (const std::string& name : owner_.members_) lines_ += object.members[name] + "\t";
    }
    if (open_.size() == 1) on_found_(object.members, std::exchange(lines_, {}));
    open_.pop_back();
    return true;
  }

 private:
  static constexpr std::size_t kKeyBytesMax = 128;
  struct Object {
    std::string key;  // of the member that is being read
    Members members;
    std::size_t lines_before;
  };

  // Offers the value to each open object, under its path from there.
  bool scalar(const std::string& text) {
    std::string path;
    for (auto object = open_.rbegin(); object != open_.rend(); ++object) {
      path = object == open_.rbegin() ? object->key : object->key + "." + path;
      if (path.empty() || path.size() > kKeyBytesMax) break;
      const bool wanted = path == owner_.field_member_ ||
                          std::ranges::count(owner_.members_, path) > 0 ||
                          std::ranges::count(owner_.naming_members_, path) > 0;
      if (wanted && check_field_name(text).ok()) object->members[path] = text;
    }
    return true;
  }

  const Announcements& owner_;
  const OnFound on_found_;
  std::vector<Object> open_;
  std::string lines_;
};

Announcements Announcements::from(config::Table& input, std::vector<std::string> members) {
  Announcements out;
  if (!input.has("announcements")) return out;
  if (members.empty())
    input.add_error("announcements", "has no effect, because no [[input.map]] names `announced`");
  config::Table keys = input.table("announcements");
  out.members_ = std::move(members);
  out.filters_ = keys.texts("topics");
  for (std::string& filter : out.filters_) {
    if (filter.starts_with("{0}/")) filter.replace(0, 3, base_topic(input.texts("topics")));
  }
  if (out.filters_.empty() || !std::ranges::all_of(out.filters_, daemon::is_subscription))
    keys.reject("topics", "should be a list of topic filters");
  out.field_member_ = keys.text("field");
  out.address_member_ = keys.text("address");
  if (out.has_addresses()) out.naming_members_.push_back(out.address_member_);
  out.describes_ = keys.required_text("describes");
  const auto note = [&](const std::string& name) {
    out.naming_members_.push_back(name);
    return "*";
  };
  const auto pattern = fill_placeholders(out.describes_, note);
  out.group_ = keys.text("group");
  if (!fill_placeholders(out.group_, note)) keys.add_error("group", "a { has no closing }");
  if (!pattern) keys.add_error("describes", "a { has no closing }");
  out.described_pattern_ = pattern.value_or("");
  return out;
}

bool Announcements::arrive_on(std::string_view topic) const {
  return std::ranges::any_of(filters_, [&](const std::string& filter) {
    return daemon::subscription_matches(filter, topic);
  });
}

Result<void> Announcements::learn(const std::vector<std::string_view>& levels,
                                  std::string_view json, const Wanted& wanted) {
  Result<void> state;
  Scanner scanner(*this, [&](Scanner::Members& members, const std::string& fields) {
    const auto value_of = [&](const std::string& name) {
      const auto level = number_from<std::size_t>(name);
      return level && *level < levels.size() ? std::string(levels[*level]) : members[name];
    };
    const auto topic = fill_placeholders(describes_, value_of);
    if (!topic || !wanted(*topic, has_addresses() ? members[address_member_] : "")) return;
    // A placeholder must not be empty, so an absent member becomes a blank.
    std::string group = fill_placeholders(group_, [&](const std::string& name) {
                          return value_of(name) + " ";
                        }).value_or("");
    std::erase(group, '\n');
    const std::string lines = group + fields;
    const auto cost = [&](const std::string& text) {
      return 128 + topic->size() + text.size() + (group_.empty() ? 0 : 80 + group_in(text).size());
    };
    if (const auto old = topics_.extract(*topic)) {
      bytes_ -= cost(old.mapped());
      const auto size = group_sizes_.find(group_in(old.mapped()));
      if (--size->second == 0) group_sizes_.erase(size);
    }
    if (bytes_ + cost(lines) > kBytesMax) {
      state =
          Error{Errc::too_large, "the announcements exceed 2 MiB, so some values lack their units"};
      return;
    }
    bytes_ += cost(lines);
    ++group_sizes_[group];
    topics_.emplace(*topic, lines);
  });
  if (nests_too_deeply(json) ||
      (!json.empty() && !nlohmann::json::sax_parse(json.begin(), json.end(), &scanner)))
    return {Errc::malformed, "the announcement is not JSON, or is nested too deeply"};
  return state;
}

bool Announcements::awaited_for(const std::string& topic) const {
  return !filters_.empty() && !topics_.contains(topic) &&
         match_wildcards(described_pattern_, topic);
}

std::vector<std::string> Announcements::about(const std::string& topic,
                                              std::string_view field) const {
  const auto found = topics_.find(topic);
  if (found == topics_.end() || field.find('\t') != field.npos) return {};
  const std::string& lines = found->second;
  const std::string head = "\n" + std::string(field_member_.empty() ? "" : field) + "\t";
  std::size_t at = lines.find(head);
  if (at == lines.npos) return {};
  std::vector<std::string> values;
  for (at += head.size(); values.size() < members_.size(); at += values.back().size() + 1)
    values.push_back(lines.substr(at, lines.find('\t', at) - at));
  for (std::size_t i = 0; i < members_.size(); ++i) {
    if (members_[i] == "group_size") values[i] = std::to_string(group_sizes_.at(group_in(lines)));
  }
  return values;
}

}  // namespace dunlin::inputs
