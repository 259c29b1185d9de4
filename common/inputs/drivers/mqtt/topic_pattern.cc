#include "common/inputs/drivers/mqtt/topic_pattern.h"

#include <algorithm>
#include <set>

#include "common/daemon/broker_access.h"
#include "common/formats/field_spec.h"
#include "common/formats/number.h"
#include "common/formats/text.h"

namespace dunlin::inputs {

namespace {

constexpr char kFieldLevel[] = "_field";

bool is_wildcard(std::string_view level) {
  return level == "+" || level == "#";
}

}  // namespace

std::vector<std::string_view> levels_of(std::string_view topic) {
  std::vector<std::string_view> levels;
  for (std::size_t slash = topic.find('/'); slash != topic.npos; slash = topic.find('/')) {
    levels.push_back(topic.substr(0, slash));
    topic.remove_prefix(slash + 1);
  }
  levels.push_back(topic);
  return levels;
}

Result<TopicPattern> TopicPattern::from(std::string_view text, int depth) {
  const auto invalid = [&](const std::string& why) {
    return Error{Errc::invalid_argument, '"' + std::string(text) + "\" " + why};
  };
  if (text.find("#}/") != text.rfind("#}/")) return invalid("has two inner tags with a #");
  TopicPattern out;
  for (const std::string_view level : levels_of(text)) {
    const bool named = level.starts_with('{') && level.ends_with('}');
    const bool takes_rest = named && level.ends_with("#}");
    const std::string tag(named ? level.substr(1, level.size() - (takes_rest ? 3 : 2)) : "");
    if (named && (!formats::check_field_name(tag).ok() || std::ranges::count(out.tags_, tag) > 0))
      return invalid("needs a different name in each pair of braces");
    if (tag.find_first_of("{}") != tag.npos || (!named && level.find_first_of("{}") != level.npos))
      return invalid("has braces within a level; a tag takes a whole level, as in home/{room}");
    const bool last = level.data() + level.size() == text.data() + text.size();
    const std::string_view wildcard = takes_rest && last ? "#" : "+";
    for (int n = takes_rest && !last ? depth : 1; n > 0; --n) {
      out.filter_ += (out.tags_.empty() ? "" : "/") + std::string(named ? wildcard : level);
      out.levels_.emplace_back(named ? wildcard : level);
      out.tags_.push_back(tag);
    }
  }
  if (!daemon::is_subscription(out.filter_)) return invalid("is not a topic filter");
  // The levels "$share" and the group are no part of the topics that arrive.
  if (out.filter_.starts_with("$share/") && out.tags_.size() > 2) {
    out.levels_.erase(out.levels_.begin(), out.levels_.begin() + 2);
    out.tags_.erase(out.tags_.begin(), out.tags_.begin() + 2);
  }
  return out;
}

TopicPattern::Parts TopicPattern::split(std::string_view topic) const {
  Parts parts;
  std::size_t at = 0, kept = 0;
  for (const std::string_view level : levels_of(topic)) {
    if (at >= tags_.size() || tags_[at].empty()) {
      parts.rest += (kept++ == 0 ? "" : "/") + std::string(level);
    } else if (at + 1 == tags_.size() && filter_.ends_with('#')) {
      const auto rest = topic.substr(static_cast<std::size_t>(level.data() - topic.data()));
      if (!rest.empty()) parts.tags.emplace_back(tags_[at], rest);
      break;
    } else if (!parts.tags.empty() && parts.tags.back().first == tags_[at]) {
      parts.tags.back().second += "/" + std::string(level);
    } else if (!level.empty()) {
      parts.tags.emplace_back(tags_[at], level);
    }
    ++at;
  }
  parts.source = topic;
  if (const auto named = std::ranges::find(parts.tags, kFieldLevel, &Tags::value_type::first);
      named != parts.tags.end()) {
    parts.field = named->second;
    parts.tags.erase(named);
    const auto level = std::ranges::find(tags_, kFieldLevel) - tags_.begin();
    const std::string_view first = levels_of(topic)[static_cast<std::size_t>(level)];
    parts.source.replace(static_cast<std::size_t>(first.data() - topic.data()), parts.field.size(),
                         "+");
  }
  std::ranges::sort(parts.tags);
  return parts;
}

std::vector<std::string_view> TopicPattern::untagged_levels() const {
  std::vector<std::string_view> levels;
  for (std::size_t i = 0; i < levels_.size(); ++i) {
    if (tags_[i].empty()) levels.push_back(levels_[i]);
  }
  return levels;
}

bool TopicPattern::may_share_series(const TopicPattern& other, const StreamTemplate& stream) const {
  for (std::size_t i = 0; i < std::min(levels_.size(), other.levels_.size()); ++i) {
    if (stream.has_level(i) && levels_[i] != other.levels_[i] && !is_wildcard(levels_[i]) &&
        !is_wildcard(other.levels_[i]))
      return false;
  }
  const auto names = [](const std::vector<std::string>& tags) {
    std::set<std::string_view> all(tags.begin(), tags.end());
    all.erase("");
    all.erase(kFieldLevel);
    return all;
  };
  return names(tags_) == names(other.tags_);
}

bool TopicPattern::has_unused_level(std::string_view topic, std::span<const TopicPattern> all,
                                    const StreamTemplate& stream) const {
  const std::size_t count = levels_of(topic).size();
  // A "#" may match no level at all, so the loop also covers the filter's levels.
  for (std::size_t at = 0, untagged = 0; at < std::max(count, levels_.size()); ++at) {
    const std::size_t own = std::min(at, levels_.size() - 1);
    if (!tags_[own].empty()) continue;
    const std::size_t place = untagged++;
    if (stream.has_level(at)) continue;
    const auto differs = [&](const TopicPattern& other) {
      const std::vector<std::string_view> levels = other.untagged_levels();
      return (place >= levels.size() || levels[place] != levels_[own]) &&
             may_share_series(other, stream);
    };
    if (is_wildcard(levels_[own]) || std::ranges::any_of(all, differs)) return true;
  }
  return false;
}

bool StreamTemplate::has_level(std::size_t level) const {
  return std::ranges::any_of(parts_, [level](const Part& part) {
    return part.level == kTopic || part.level == static_cast<int>(level);
  });
}

Result<StreamTemplate> StreamTemplate::from(std::string_view text) {
  StreamTemplate out;
  while (!text.empty()) {
    const std::size_t open = std::min(text.find('{'), text.size());
    if (open > 0) out.parts_.push_back({kLiteral, std::string(text.substr(0, open))});
    text.remove_prefix(open);
    if (text.empty()) break;
    const std::size_t close = text.find('}');
    if (close == std::string_view::npos)
      return Error{Errc::invalid_argument, "a { has no closing }"};
    const std::string_view name = text.substr(1, close - 1);
    const auto level = formats::parse_integer(name);
    if (name == "topic") {
      out.parts_.push_back({kTopic, ""});
    } else if (level && *level >= 0 && *level < 1000) {
      out.parts_.push_back({static_cast<int>(*level), ""});
    } else {
      return Error{Errc::invalid_argument,
                   "{" + std::string(name.substr(0, 32)) +
                       "} is neither {topic} nor {0}, {1}, ...; tell sensors apart with tags"};
    }
    text.remove_prefix(close + 1);
  }
  return out;
}

Result<std::string> StreamTemplate::name(std::string_view topic,
                                         std::optional<std::string_view> untagged) const {
  std::string out;
  for (const Part& part : parts_) {
    if (part.level == kLiteral) {
      out += part.literal;
      continue;
    }
    std::string_view piece = part.level == kTopic ? untagged.value_or(topic) : topic;
    if (part.level != kTopic) {
      for (int i = 0; i < part.level; ++i) {
        const std::size_t slash = piece.find('/');
        if (slash == std::string_view::npos) {
          return Error{Errc::malformed, "the topic has no level " + std::to_string(part.level)};
        }
        piece.remove_prefix(slash + 1);
      }
      piece = piece.substr(0, piece.find('/'));
    }
    out += piece;
  }
  out = formats::stream_name_from(out);
  if (out.empty()) return Error{Errc::malformed, "cannot make the name of a stream from the topic"};
  return out;
}

}  // namespace dunlin::inputs
